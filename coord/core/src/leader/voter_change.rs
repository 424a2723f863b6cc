//! Rule 10, *members*: changes of voters, each of which needs a new term.

use alloc::{collections::BTreeSet, vec::Vec};
use core::time::Duration;

use weir_model::{Nanos, NodeId};

use super::{
    member::MemberState,
    state::{Command, Leader},
};
use crate::voters::choose_voters_in_zones;

/// A pending change of voters.
#[derive(Clone, Debug, Hash)]
pub(crate) struct VoterChange {
    pub(crate) voters: Vec<NodeId>,
    pub(crate) since: Nanos,
    /// The time of the latest request for a new term. A successful request ends this leader's term,
    /// so the request may have failed.
    pub(crate) asked: Option<Nanos>,
}

impl Leader {
    /// Requests a change of voters if they have differed from the best choice for long enough, and otherwise
    /// lets the members that are stopping go.
    pub(super) fn watch_voters(&mut self, now: Nanos) {
        if self.voters.is_empty() || self.proposals.committed.0 == 0 {
            return;
        }
        let voters = self.voters.ids();
        let staying = self.participating(now);
        let staying: Vec<_> = staying.filter(|(node, _)| !self.leaves(*node)).collect();
        // A late report does not show that a member lives. An answer to a recent proposal does.
        let is_recent = |(_, at): (_, Nanos)| now - at <= self.timing.max_answer_age();
        let votes = |member: &MemberState| {
            member.acknowledged.is_some_and(is_recent)
                && member.last_report.is_some_and(|last| !last.abstains)
        };
        let ready = staying.iter().filter(|(_, member)| votes(member));
        let ready: BTreeSet<NodeId> = ready.map(|(node, _)| *node).collect();
        // A daemon that has just started has grants at once, and can take a vote after W.
        let has_newcomer = staying.iter().any(|(node, member)| {
            !voters.contains(node) && member.last_report.is_some_and(|last| last.abstains)
        });
        let awaits_successor = has_newcomer || (ready.is_empty() && !staying.is_empty());

        let is_removed = |voter: &NodeId| {
            self.roster.removals.contains_key(voter) || self.is_forgettable(*voter, now)
        };
        let kept: Vec<NodeId> = voters
            .iter()
            .copied()
            .filter(|one| !is_removed(one))
            .collect();
        let is_dismissed = |voter| {
            self.roster
                .members
                .get(voter)
                .is_some_and(|one| one.may_stop)
        };
        let has_leaver = voters
            .iter()
            .any(|one| is_removed(one) || (self.leaves(*one) && !is_dismissed(one)));
        let mut wanted = choose_voters_in_zones(&ready, &kept, &self.roster.zones);
        if wanted.len() == 1 && voters.len() > 1 {
            // Another member may have died since its answer, and the fleet would not survive that choice.
            let answer = |(node, member): &&(NodeId, &MemberState)| {
                (*node == self.node, member.acknowledged)
            };
            let surest = staying
                .iter()
                .filter(|(node, _)| ready.contains(node))
                .max_by_key(answer);
            wanted = surest.map_or(wanted, |(node, _)| Vec::from([*node]));
        }
        // Silence alone never reduces a fleet to one voter, whose loss it would not survive.
        let is_too_few = wanted.len() == 1 && voters.len() > 1 && !has_leaver;
        if wanted == voters || wanted.is_empty() || is_too_few {
            self.voter_change = None;
            if has_leaver && !awaits_successor {
                self.dismiss_stopping_voters(&voters);
            }
            return;
        }
        let delay = match has_leaver {
            true if has_newcomer
                && wanted.len() == 1
                && voters.len() > 1
                && self.are_all_running(&voters, now) =>
            {
                self.timing.campaign_timeout(self.loans.recorded)
            }
            true => Duration::ZERO,
            false => self.voter_change_delay(&voters, &wanted, now),
        };
        let voter_change = match &mut self.voter_change {
            Some(voter_change) if voter_change.voters == wanted => voter_change,
            voter_change => voter_change.insert(VoterChange {
                voters: wanted,
                since: now,
                asked: None,
            }),
        };
        let is_due = match voter_change.asked {
            // A new term would begin the wait for the gates' leases again.
            None if !has_leaver && self.partitions.awaits_earlier_leases(self.timing, now) => false,
            None => now - voter_change.since >= delay,
            Some(asked) => now - asked >= self.timing.step_down_timeout(),
        };
        if is_due {
            voter_change.asked = Some(now);
            let voters = voter_change.voters.clone();
            self.commands.push_back(Command::ChangeVoters(voters));
        }
    }

    /// Returns true if a member is being removed, or its daemon is stopping.
    fn leaves(&self, node: NodeId) -> bool {
        let last = self
            .roster
            .members
            .get(&node)
            .and_then(|one| one.last_report);
        self.roster.removals.contains_key(&node) || last.is_some_and(|last| last.is_stopping)
    }

    /// Returns true if all voters take part and none is stopping, so that a removal can wait for a successor.
    fn are_all_running(&self, voters: &[NodeId], now: Nanos) -> bool {
        let running = self.participating(now).filter(|(node, member)| {
            voters.contains(node) && member.last_report.is_some_and(|last| !last.is_stopping)
        });
        running.count() == voters.len()
    }

    fn dismiss_stopping_voters(&mut self, voters: &[NodeId]) {
        for voter in voters {
            if let Some(member) = self.roster.members.get_mut(voter) {
                member.may_stop = member.last_report.is_some_and(|last| last.is_stopping);
            }
        }
    }

    /// Returns the time to wait for a change of voters. Voters are added soon, and so are successors of voters
    /// that have been silent for a lease: the fleet survives fewer losses until then. A voter that has restarted
    /// gets more time, and so does a set that would shrink.
    fn voter_change_delay(&self, voters: &[NodeId], wanted: &[NodeId], now: Nanos) -> Duration {
        let is_away = |voter: &NodeId| {
            let last = self.voters.last_timestamp(*voter);
            last.is_none_or(|(_, at)| now - at >= self.timing.lease)
        };
        let mut dropped = voters.iter().filter(|voter| !wanted.contains(voter));
        if wanted.len() > voters.len() || (wanted.len() == voters.len() && dropped.all(is_away)) {
            self.timing.step_down_timeout()
        } else {
            self.timing.lease * 2
        }
    }
}
