//! Rule 10, *members*: members that give up their share, and members that leave.
//!
//! A *drained* member keeps its floors and gets no share. The roster records that for the next
//! leader. A member that is being *removed* gives back its floors as well:
//!
//! 1. Proposals grant it nothing, not even a floor, and withdraw its unleased share, which occupies
//!    one of the `max_members` slots.
//! 2. It acknowledges, or an operator declares that it is powered off.
//! 3. If it is a voter, a new term with other voters starts.
//! 4. The roster is written without it.
//! 5. Other members get its floors and its slot at once, and its leased budget when its leases have
//!    ended.
//!
//! If other members got a floor before its holder has acknowledged giving it up, both would spend
//! it for ever, since floors do not end.

use weir_model::{Generation, Incarnation, Nanos, NodeId};

use super::{
    roster::{AdmissionStage, RemovedMember},
    state::{Command, Leader, StepDown},
};
use crate::{record::StoreOutcome, rules::Mutation};

impl Leader {
    /// Starts an operator's removal of a member. The last running member stays: it would give up its share, but
    /// no other member could take its vote.
    pub(super) fn begin_removal(&mut self, node: NodeId, is_powered_off: bool, now: Nanos) {
        let stays = |(other, _)| other != node && !self.roster.removals.contains_key(&other);
        if is_powered_off || !self.voters.contains(node) || self.participating(now).any(stays) {
            self.roster.remove(node, is_powered_off);
        }
    }

    /// Continues with each member that is being removed.
    pub(super) fn advance_removals(&mut self) {
        let removals = &self.roster.removals;
        self.roster.admissions.retain(|node, admission| {
            admission.stage != AdmissionStage::Waiting || !removals.contains_key(node)
        });
        // Until this term has committed something, the next leader needs promises from former
        // voters. A member that may be one of them, or that votes now, stays in the roster, if only
        // so that an operator can mark it as powered off.
        if self.proposals.committed == Generation(0) {
            return;
        }
        for (node, removal) in &mut self.roster.removals {
            if self.voters.contains(*node) {
                continue;
            }
            // Its floors are being written to the roster; only one write at a time.
            if removal.is_asked || self.roster.admissions.contains_key(node) {
                continue;
            }
            // An acknowledgement under an earlier policy does not cover floors of limits that are
            // inactive now.
            let since = removal
                .proposed_in
                .map(|proposed_in| proposed_in.max(self.policies.since));
            let has_answered = self.roster.members.get(node).is_none_or(|member| {
                let acknowledged = member.acknowledged;
                let answer = acknowledged.zip(since);
                answer.is_some_and(|((generation, _), since)| generation >= since)
            });
            let has_given_up = has_answered && self.ledger.has_given_up(*node);
            let skips = self.rules.breaks(Mutation::RemoveUnacknowledged);
            // A write without an answer was applied, so the member acknowledges nothing more.
            let was_written = removal.incarnation.is_some() && removal.is_unlisted;
            if removal.is_powered_off || has_given_up || was_written || skips {
                let last = self
                    .roster
                    .members
                    .get(node)
                    .and_then(|member| member.last_report);
                let incarnation = last.map_or(Incarnation(0), |last| last.timestamp.incarnation);
                removal.incarnation.get_or_insert(incarnation);
                removal.is_asked = true;
                self.commands.push_back(Command::Remove(*node));
            }
        }
    }

    pub(super) fn removed(&mut self, node: NodeId, outcome: StoreOutcome) {
        match outcome {
            StoreOutcome::Fenced => self.step_down(StepDown::Fenced),
            StoreOutcome::Unknown => {
                // The roster may no longer contain the node, so it gets no new proposals; try
                // again.
                if let Some(removal) = self.roster.removals.get_mut(&node) {
                    removal.is_asked = false;
                }
            }
            StoreOutcome::Committed => {
                let removal = self.roster.removals.remove(&node);
                self.ledger.forget_floors(node);
                self.roster.members.remove(&node);
                self.planner.cache.is_outdated = true;
                let incarnation = removal.and_then(|removal| removal.incarnation);
                let removed = RemovedMember {
                    incarnation: incarnation.unwrap_or(Incarnation(0)),
                    is_back: removal.is_some_and(|removal| removal.is_powered_off),
                };
                self.roster.removed.insert(node, removed);
            }
        }
    }
}
