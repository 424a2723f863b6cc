//! Rule 20, *repair*: ZooKeeper was restored from an older copy, or came back empty.
//!
//! A node accepts no `term` and no roster that is older than one it has read. The older voters may have
//! no record of the present leases, and the older roster lacks floors that hosts spend. Instead a take-over writes
//! the newest records again:
//!
//! - A leader that commits does so at once, so traffic is not affected.
//! - Without a leader, a node does so once a majority of its voters confirms that it remembers the newest records.
//!   That majority may have been replaced without its promises, after an operator declared it powered off. So the node
//!   asks some other members too, and leaves the repair to them if they have later voters.
//!
//! A node whose memory nobody confirms must not harm a working fleet: its state directory may be left over from
//! an earlier fleet of the same name. It drops its memory, and joins like a restarted node. A node with
//! limits does so only if that fleet has limits too.

use alloc::{collections::BTreeSet, vec::Vec};

use weir_model::{Nanos, NodeId, PolicyVersion};

use super::{
    interface::{Event, HostUpdate, Leadership, Output, RecordsAge},
    memory::Memory,
    state::{Member, Membership},
    take_over::Repair,
};
use crate::{record::TermRecord, rules::Mutation};

/// Maximum number of members without a vote that are asked about a loss. A change of voters stays unnoticed if all of
/// them have missed it too.
const MAX_ASKED_NON_VOTERS: usize = 4;

impl Member {
    /// Sets the records that the daemon before this one saved. Call it after [`Member::remember_term`].
    pub fn remember(&mut self, memory: Memory) {
        self.at_least = self.at_least.max(memory.term.term);
        self.data_loss.bare_term = None;
        self.data_loss.saved = Some(memory);
    }

    /// Returns the records to save; `None` until `term` was read. Save them before each [`HostUpdate`] with a new
    /// term, and from time to time for the roster.
    #[must_use]
    pub fn memory(&self) -> Option<Memory> {
        let roster = self.data_loss.has_roster.then_some(&self.hosts.roster);
        Some(Memory::new(self.term.clone()?, roster))
    }

    /// Returns true if ZooKeeper has older records than this node has read before.
    #[must_use]
    pub const fn sees_data_loss(&self) -> bool {
        self.data_loss.is_seen()
    }

    /// Returns whether this node receives commits, and otherwise what it remembers.
    #[must_use]
    pub fn leadership(&self, now: Nanos) -> Option<Leadership> {
        let timeout = self.config.timing.leader_timeout();
        match self
            .followed
            .last_commit
            .is_some_and(|at| now - at < timeout)
        {
            true => Some(Leadership::Commits),
            false => self.records_age().map(Leadership::Missing),
        }
    }

    fn records_age(&self) -> Option<RecordsAge> {
        let known = self
            .term
            .as_ref()
            .filter(|_| self.data_loss.bare_term.is_none())?;
        Some(RecordsAge {
            voters_since: known.voters_since,
            term: known.term,
            roster_version: self
                .data_loss
                .has_roster
                .then_some(self.hosts.roster.version),
        })
    }

    /// Writes the lost records again, or drops them, as soon as that is safe.
    pub(super) fn repair(&mut self, now: Nanos) {
        let is_low = self
            .term
            .as_ref()
            .is_some_and(|known| known.term < self.at_least);
        self.data_loss.is_term_low = is_low && self.data_loss.bare_term.is_none();
        let Some(since) = self.data_loss.observe(now) else {
            return self.repair_policy(now);
        };
        let is_free = !self.election.is_taking_over
            && now >= self.election.retry.until
            && self.connection.is_up;
        if let Some(leader) = &self.leader {
            let members = leader.is_committing(now).then(|| leader.roster_records());
            // The report of its own new term may still be on its way.
            if let Some(members) = members.filter(|_| is_free && now > since) {
                self.write_again(Repair::TermAndRoster(members));
            }
            return;
        }
        let timing = self.config.timing;
        let Some(Leadership::Missing(own)) = self.leadership(now) else {
            return;
        };
        self.ask_about_loss();
        // The voters of the stored term need a moment to answer.
        if now - since < timing.leader_timeout() {
            return;
        }
        let is_newest = self.term.as_ref().is_some_and(|known| {
            let is_ahead = |leader| self.data_loss.is_ahead(leader, own, timing, now);
            (self.data_loss).is_newest(self.config.node, known, own, timing, now)
                && !self.unread_leader().is_some_and(is_ahead)
                && !self.has_missed_voters(own, now)
        });
        // A new host may have begun a fleet in an empty ZooKeeper. It has no limits, so it grants nothing.
        let has_limits = self.policies.recorded() > Some(PolicyVersion(0));
        let stored = self.data_loss.older_term.as_ref().or(self.term.as_ref());
        let is_led = stored.is_some_and(|one| self.data_loss.is_stored_term_led(one, timing, now));
        // Such a fleet would get this host's limits, without the floors that the hosts of the old one spend.
        let may_join = has_limits || self.policy_version() == PolicyVersion(0);
        if is_newest && !(is_led && has_limits) && !self.is_removed() {
            if is_free {
                self.write_again(match self.data_loss.has_roster {
                    true => Repair::TermAndRoster(self.hosts.roster.members.clone()),
                    false => Repair::Term,
                });
            }
        } else if is_led && may_join && now - since >= timing.lease_expiry_wait() {
            self.drop_memory(now);
        } else if now >= self.election.retry.until {
            self.give_way(now);
        }
    }

    /// Returns true if this host has a newer policy than ZooKeeper, and the leader is not about to store it.
    pub(super) fn has_lost_policy(&self) -> bool {
        let of_leader = match &self.leader {
            Some(leader) if leader.has_recorded_policy() => Some(PolicyVersion(0)),
            _ => self.term.as_ref().map(|record| record.policy),
        };
        let stored = self.policies.recorded().zip(of_leader);
        stored.is_some_and(|(recorded, of_leader)| recorded.max(of_leader) < self.policy_version())
    }

    /// Takes over if only the policy is lost, since a leader stores its policy again.
    fn repair_policy(&mut self, now: Nanos) {
        if !self.has_lost_policy() || !self.data_loss.has_listing {
            return;
        }
        let has_limits = self.policies.recorded() > Some(PolicyVersion(0));
        if has_limits && self.hosts.membership != Membership::Member {
            // The policy may be that of an earlier fleet.
            return self.policies.drop_saved();
        }
        let is_led = self.leader.is_none()
            && self.leadership(now) == Some(Leadership::Commits)
            && self.followed.proposed_policy >= self.policy_version();
        let is_free = !self.election.is_taking_over
            && now >= self.election.retry.until
            && self.connection.is_up;
        if is_free && !is_led && !self.is_removed() {
            self.log(Event::Repairing);
            self.request_term(None, None, None);
        }
    }

    /// Ends a term without any policy when ZooKeeper names an active one, which a later leader must have recorded.
    ///
    /// This node may have begun a fleet in an empty ZooKeeper. The repair of the old fleet does not ask its voters, so
    /// they still commit, and the policy may be reported before the term of that repair.
    pub(super) fn resign_for_later_policy(&mut self, version: PolicyVersion) {
        let has_no_policy = self.leader.as_ref().is_some_and(|leader| {
            leader.policy_version() == PolicyVersion(0) && !leader.lacks_active_policy()
        });
        let adopts = self.config.rules.breaks(Mutation::LaterPolicyAdopted);
        if has_no_policy && version > PolicyVersion(0) && !adopts {
            self.resign("another leader has activated a policy");
        }
    }

    fn write_again(&mut self, repair: Repair) {
        self.log(Event::Repairing);
        self.request_term(None, None, Some(repair));
    }

    /// Returns the sender of a term whose record this node has not read. That term may have other voters.
    pub(super) fn unread_leader(&self) -> Option<NodeId> {
        let (position, leader) = self.followed.newest_message?;
        (position.term > self.term.as_ref()?.term).then_some(leader)
    }

    /// Returns true if a member has answered that the voters in `own` may have been replaced. Non-members do not count,
    /// since their records may be those of an earlier fleet.
    fn has_missed_voters(&self, own: RecordsAge, now: Nanos) -> bool {
        let nodes = self
            .data_loss
            .with_later_voters(own, self.config.timing, now);
        !self.config.rules.breaks(Mutation::OnlyVotersAsked)
            && nodes.into_iter().any(|node| self.is_listed(node))
    }

    fn is_listed(&self, node: NodeId) -> bool {
        self.hosts.roster.members.iter().any(|one| one.node == node)
    }

    /// Asks the voters of the known and of the stored term, the leader of a later one, and some other members.
    fn ask_about_loss(&mut self) {
        let Some(known) = &self.term else {
            return;
        };
        let records = [known].into_iter().chain(&self.data_loss.older_term);
        let sets: Vec<_> = records.flat_map(TermRecord::voter_sets).collect();
        let mut voters: BTreeSet<NodeId> = sets.into_iter().flatten().collect();
        voters.extend(self.unread_leader());
        let registered = self.hosts.live.iter().map(|live| live.record.node);
        let others = registered.filter(|node| {
            *node != self.config.node && !voters.contains(node) && self.is_listed(*node)
        });
        let others: Vec<NodeId> = others.take(MAX_ASKED_NON_VOTERS).collect();
        voters.extend(others);
        self.ask(voters, known.term);
    }

    /// Continues with the stored records, like a daemon that starts with an empty state directory.
    fn drop_memory(&mut self, now: Nanos) {
        let Some(stored) = self.data_loss.older_term.take().or(self.term.take()) else {
            return;
        };
        self.log(Event::MemoryDropped {
            stored: stored.term,
            known: self.at_least,
        });
        self.at_least = stored.term;
        self.term = None;
        self.followed.newest_message = None;
        self.connection.reported = None;
        self.policies.drop_saved();
        self.leader_search = Default::default();
        self.election.candidacy.forget_term();
        let forget = HostUpdate::ForgetTerm(stored.term);
        self.outputs.push_back(Output::UpdateHost(forget));
        let start = self.set_term(stored, now);
        self.outputs.push_back(Output::UpdateHost(start));
    }

    /// Accepts `record` unless it is behind the known one. Returns the newest record.
    pub(super) fn accept_term(&mut self, record: TermRecord, now: Nanos) -> TermRecord {
        if let Some(saved) = self.data_loss.saved.take() {
            self.data_loss.min_roster_version = saved.term.roster_version;
            if let Some(roster) = saved.roster() {
                self.data_loss.min_roster_version = roster.version.max(saved.term.roster_version);
                self.data_loss.has_roster = true;
                self.hosts.roster = roster;
            }
            self.term = Some(saved.term);
        }
        self.data_loss
            .bare_term
            .take_if(|bare| *bare <= record.term);
        if let Some(known) = self.term.as_ref().filter(|known| record.is_behind(known)) {
            self.data_loss.older_term = Some(record);
            return known.clone();
        }
        self.data_loss.older_term = None;
        let named = |record: &TermRecord| (record.term, record.leader);
        let is_new = self.term.as_ref().map(named) != Some(named(&record));
        if let Some(known) = self
            .term
            .as_ref()
            .filter(|known| is_new && record.term <= known.term)
        {
            // A repair has not seen the known term, which this node has promised to another leader.
            self.at_least = self.at_least.max(known.term.next());
        }
        self.term = Some(record.clone());
        // Versions of the roster go back in a repair, so each term states the one that it began with.
        if is_new {
            self.data_loss.min_roster_version = record.roster_version;
            let roster = self.data_loss.older_roster.take();
            let update = roster.and_then(|roster| self.set_roster(roster, now));
            self.outputs.extend(update.map(Output::UpdateHost));
        }
        record
    }
}
