//! Elections: when this node takes over, and what keeps it from that.

use alloc::{boxed::Box, vec::Vec};

use weir_model::{Incarnation, Nanos, NodeId, Term};

use super::{
    interface::{Event, MemberConfig, Output, Request},
    obstacles::{RetryPause, StaleTerm, TermCheck},
    state::Member,
    take_over::{Repair, TakeOver},
};
use crate::{
    candidacy::{Candidacy, QueuePosition, Step},
    record::TermRecord,
};

/// The leases after a leader's last message for which a node begins no fleet in an empty ZooKeeper.
const LEASES_FOR_A_REPAIR: u32 = 5;

/// This node's attempts to lead.
#[derive(Debug)]
pub(super) struct Election {
    pub(super) candidacy: Candidacy,
    pub(super) stale_term: StaleTerm,
    pub(super) is_taking_over: bool,
    /// The end of a term that this node's own take-over seems to have caused. It is logged only if that fails.
    pub(super) unlogged_resignation: Option<Event>,
    pub(super) retry: RetryPause,
    /// The term and the newest registration when this node last let nearer candidates go first.
    pub(super) gave_way_in: Option<(Term, Option<Incarnation>)>,
    /// The time before which this node does not give up a term for its bad link again.
    pub(super) leads_anyway_until: Nanos,
    /// The time until which it tells its successor about that; `None` afterwards.
    pub(super) doubts_link_until: Option<Nanos>,
}

impl Election {
    pub(super) fn new(config: &MemberConfig) -> Self {
        Self {
            candidacy: Candidacy::new(config.node, config.timing),
            stale_term: StaleTerm::default(),
            is_taking_over: false,
            unlogged_resignation: None,
            retry: RetryPause::default(),
            gave_way_in: None,
            leads_anyway_until: Nanos::ZERO,
            doubts_link_until: None,
        }
    }
}

impl Member {
    /// Returns the term whose leader this node suspects, if any.
    #[must_use]
    pub fn suspected_term(&self, now: Nanos) -> Option<Term> {
        let term = self.term.as_ref()?.term;
        (self.leader.is_none() && self.election.candidacy.suspects(term, now)).then_some(term)
    }

    /// Starts a take-over if it can succeed.
    pub(super) fn campaign(&mut self, now: Nanos) {
        let Some(record) = &self.term else {
            return;
        };
        let is_free = self.leader.is_none()
            && !self.election.is_taking_over
            && now >= self.election.retry.until;
        if !is_free || self.connection.registration.is_none() || self.data_loss.is_seen() {
            return;
        }
        if self.is_removed() {
            return self.give_way(now);
        }
        let (stored, promised) = (record.term, self.at_least);
        if stored < promised && self.data_loss.bare_term.is_none() {
            return;
        }
        let check = self
            .election
            .stale_term
            .check(stored, promised, self.config.timing, now);
        if let TermCheck::Stale { needs_log } = check {
            if needs_log {
                self.log(Event::TermIsStale { stored, promised });
            }
            if self.election.stale_term.has_lasted() {
                self.give_way(now);
            }
            return;
        }
        // ZooKeeper has lost the first term before this node has read it. Its leader is about to write it again.
        let is_recent =
            self.election.candidacy.silence(now) < self.config.timing.lease * LEASES_FOR_A_REPAIR;
        if record.leader.is_none() && self.unread_leader().is_some() && is_recent {
            return self.give_way(now);
        }
        let is_registered = self
            .hosts
            .live
            .iter()
            .any(|live| Some(live.record.node) == record.leader);
        match self.election.candidacy.poll(record, is_registered, now) {
            Some(Step::TakeOver { instead_of }) => {
                if let Some(suspect) = instead_of {
                    self.log(Event::LeaderLost(suspect));
                }
                self.request_term(instead_of, None, None);
            }
            Some(Step::Ask(term)) => self.ask(record.voters.clone(), term),
            None => {}
        }
    }

    /// Moves the candidacy of a node that may not lead behind the others: while it is the first one, nobody else
    /// would.
    pub(super) fn give_way(&mut self, now: Nanos) {
        if self.election.candidacy.queue_position() == QueuePosition::Lowest {
            self.request(Request::Resign);
            self.election.retry.wait(self.config.timing.lease, now);
        }
    }

    /// Moves the candidacy of a node that is far from ZooKeeper behind the others, since a take-over needs five round
    /// trips while the last leases run out.
    ///
    /// All others may be far too, so it does so only once until the term changes or a daemon registers. It stays while
    /// the leader is late, since it may be about to take over.
    pub fn note_distance(&mut self, now: Nanos) {
        let Some(record) = self.term.as_ref().filter(|record| record.leader.is_some()) else {
            return;
        };
        let newest = self.hosts.live.iter().map(|live| live.incarnation).max();
        let occasion = Some((record.term, newest));
        let is_led = self.election.candidacy.silence(now) < self.config.timing.leader_timeout() / 2;
        if is_led
            && self.leader.is_none()
            && !self.election.is_taking_over
            && self.election.gave_way_in != occasion
        {
            self.election.gave_way_in = occasion;
            self.request(Request::Resign);
        }
    }

    pub(super) fn ask(&mut self, voters: impl IntoIterator<Item = NodeId>, term: Term) {
        let others = voters
            .into_iter()
            .filter(|voter| *voter != self.config.node);
        let records = self.hosts.live.iter().map(|live| &live.record);
        for voter in others {
            if let Some(record) = records.clone().find(|record| record.node == voter) {
                self.outputs.push_back(Output::Ask {
                    voter,
                    address: record.address.clone(),
                    term,
                });
            }
        }
    }

    /// Requests a new term, with other voters if they change.
    pub(super) fn request_term(
        &mut self,
        instead_of: Option<NodeId>,
        voters: Option<Vec<NodeId>>,
        repair: Option<Repair>,
    ) {
        let known = self.term.clone().map(|record| TermRecord {
            roster_version: self.data_loss.min_roster_version,
            ..record
        });
        self.election.is_taking_over = true;
        self.request(Request::TakeOver(Box::new(TakeOver {
            address: self.config.address.clone(),
            lease: self.config.timing.lease,
            loan: self.loans.wanted_length,
            policy: self.policy_version(),
            at_least: self.at_least,
            voters,
            live: self
                .hosts
                .live
                .iter()
                .map(|live| live.record.node)
                .collect(),
            instead_of,
            known,
            repair,
        })));
    }

    /// Handles a failed take-over. If the state in ZooKeeper `is_unusable` for this node, another one may be able to
    /// read it, so it gets a turn.
    pub fn take_over_failed(&mut self, is_unusable: bool, now: Nanos) {
        self.give_up_take_over();
        if is_unusable {
            self.request(Request::Resign);
        }
        self.election.retry.failed(now);
    }
}
