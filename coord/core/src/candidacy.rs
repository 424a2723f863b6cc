//! The decision to take over: the first half of rule 6, *take-over*, and the suspicion of a leader.
//!
//! A node may try to lead if its candidacy is first in the queue. It may also try if all earlier
//! ones belong to the current leader, and a majority of that leader's voters has had no contact
//! with it for a while. The conditional write of `term` decides which node leads, and the promises
//! of voters decide what it may grant. This module only decides when an attempt is worthwhile. A
//! node with contact to the leader does not compete with it, wherever it is in the queue, since a
//! ZooKeeper session may end for reasons that do not affect the protocol's ticks. After such an end
//! the leader is behind others in the queue, so the first one asks the voters too while the leader
//! is registered. Otherwise its own broken link would replace a working leader.
//!
//! Without suspicion, a dead leader is replaced only when its session ends. That is seconds after
//! its leases ended, and meanwhile the whole fleet has its floors only.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use core::time::Duration;

use weir_model::{Nanos, NodeId, Term};

use crate::{record::TermRecord, timing::Timing, voters::has_majority_in_each};

/// The number of ticks for which a voter's answer counts: one to ask the other voters, and one
/// spare.
const ANSWER_LIFETIME_TICKS: u32 = 3;

/// The least silence, in ticks, after which the first candidate begins to ask. A leader sends a message in each tick.
const LATE_AFTER_TICKS: u32 = 2;
/// Maximum number of times that the wait for the first message of a term is doubled.
const MAX_DOUBLINGS: u32 = 3;

/// The silence, in leases, after which the first candidate needs no confirmation. A majority of the voters may be gone.
const LEASES_WITHOUT_CONFIRMATION: u32 = 2;

/// The position of a node's candidacy in the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum QueuePosition {
    /// It has no candidacy, or those of several nodes come first.
    #[default]
    Queued,
    /// It is the first.
    Lowest,
    /// All earlier candidacies belong to this node.
    After(NodeId),
}

/// The next step towards a take-over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Ask the voters about the leader of this term, and pass each answer to
    /// [`Candidacy::record_answer`].
    Ask(Term),
    /// Take the term over.
    TakeOver {
        /// The suspected leader, whose candidacy is removed.
        instead_of: Option<NodeId>,
    },
}

/// One node's state for the decision to take over.
#[derive(Debug)]
pub struct Candidacy {
    node: NodeId,
    timing: Timing,
    queue_position: QueuePosition,
    /// The current term; `last_message` is the time of its start or of its leader's latest message.
    term: Term,
    last_message: Nanos,
    /// True if that leader has sent a message.
    has_message: bool,
    /// The number of terms that have begun since the latest commit.
    terms_without_commit: u32,
    suspicions: BTreeMap<NodeId, Nanos>,
}

impl Candidacy {
    /// Creates the initial state, without a leader.
    #[must_use]
    pub const fn new(node: NodeId, timing: Timing) -> Self {
        Self {
            node,
            timing,
            queue_position: QueuePosition::Queued,
            term: Term(0),
            last_message: Nanos::ZERO,
            has_message: false,
            terms_without_commit: 0,
            suspicions: BTreeMap::new(),
        }
    }

    /// Updates the position in the queue of candidates.
    pub const fn set_queue_position(&mut self, queue_position: QueuePosition) {
        self.queue_position = queue_position;
    }

    /// Returns the position in the queue of candidates.
    #[must_use]
    pub const fn queue_position(&self) -> QueuePosition {
        self.queue_position
    }

    /// Records a new term. The timeout for its leader starts now.
    pub fn set_term(&mut self, term: Term, now: Nanos) {
        if term > self.term {
            self.term = term;
            self.has_message = false;
            self.terms_without_commit = self.terms_without_commit.saturating_add(1);
            self.last_message = now;
            self.suspicions.clear();
        }
    }

    /// Lets the next term be a lower one.
    pub const fn forget_term(&mut self) {
        self.term = Term(0);
    }

    /// Records a message of the leader of `term`.
    pub fn record_message(&mut self, term: Term, now: Nanos) {
        self.set_term(term, now);
        if term == self.term {
            self.has_message = true;
            self.last_message = now;
            self.suspicions.clear();
        }
    }

    /// Records that a leader commits.
    pub const fn record_commit(&mut self) {
        self.terms_without_commit = 0;
    }

    /// Returns the time without a message after which the leader is suspected.
    ///
    /// A new leader reads from ZooKeeper before it sends anything. If that takes longer than the timeout, each
    /// leader would be replaced before it begins. So every further term without a commit gets twice the time.
    fn timeout(&self) -> Duration {
        let failed = self.terms_without_commit.saturating_sub(1);
        let doublings = if self.has_message {
            0
        } else {
            failed.min(MAX_DOUBLINGS)
        };
        self.timing.leader_timeout() * (1 << doublings)
    }

    /// Returns true if this node has had no message from the leader of `term` for longer than the
    /// timeout. The answer is a hint: the next message may arrive at any time.
    #[must_use]
    pub fn suspects(&self, term: Term, now: Nanos) -> bool {
        term == self.term && now - self.last_message >= self.timeout()
    }

    /// Returns true if this node has had no message from any leader for longer than the timeout.
    #[must_use]
    pub fn has_no_leader_contact(&self, now: Nanos) -> bool {
        now - self.last_message >= self.timing.leader_timeout()
    }

    /// Returns the time since the start of the current term, or since its leader's latest message.
    #[must_use]
    pub fn silence(&self, now: Nanos) -> Duration {
        now - self.last_message
    }

    /// Records a voter's answer about the leader of `term`.
    pub fn record_answer(&mut self, voter: NodeId, term: Term, suspects: bool, now: Nanos) {
        if term == self.term && suspects {
            self.suspicions.insert(voter, now);
        } else {
            self.suspicions.remove(&voter);
        }
    }

    /// Returns the next step at `now`, for a node that neither leads nor is taking over. `record`
    /// is the latest known content of `term`, and `is_registered` is true if its leader has a `live` znode.
    #[must_use]
    pub fn poll(&mut self, record: &TermRecord, is_registered: bool, now: Nanos) -> Option<Step> {
        let Some(leader) = record.leader else {
            return (self.queue_position == QueuePosition::Lowest)
                .then_some(Step::TakeOver { instead_of: None });
        };
        let is_silent = self.suspects(record.term, now);
        let is_long = now - self.last_message >= self.timing.lease * LEASES_WITHOUT_CONFIRMATION;
        let is_late = record.term == self.term
            && self.silence(now) >= (self.timeout() / 2).max(self.timing.tick * LATE_AFTER_TICKS);
        let instead_of = match self.queue_position {
            QueuePosition::Lowest
                if leader == self.node || is_silent && (is_long || !is_registered) =>
            {
                return Some(Step::TakeOver { instead_of: None });
            }
            QueuePosition::Lowest if is_silent => None,
            QueuePosition::After(other) if other == leader && is_silent => Some(leader),
            // Over a long distance, the connections and the first questions have to be on their way by then.
            QueuePosition::Lowest if is_late => return Some(Step::Ask(record.term)),
            QueuePosition::After(other) if other == leader && is_late => {
                return Some(Step::Ask(record.term));
            }
            _ => return None,
        };
        self.suspicions.insert(self.node, now);
        Some(match self.is_confirmed(&record.voters, now) {
            true => Step::TakeOver { instead_of },
            false => Step::Ask(record.term),
        })
    }

    fn is_confirmed(&self, voters: &[NodeId], now: Nanos) -> bool {
        let max_age = self.timing.tick * ANSWER_LIFETIME_TICKS;
        let suspecting: BTreeSet<NodeId> = self
            .suspicions
            .iter()
            .filter(|(_, at)| now - **at <= max_age)
            .map(|(voter, _)| *voter)
            .collect();
        has_majority_in_each(&[Vec::from(voters)], &suspecting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Candidate;
    use alloc::string::String;

    const fn node(number: u128) -> NodeId {
        NodeId::from_u128(number)
    }

    const fn ms(ms: u64) -> Nanos {
        Nanos(ms * 1_000_000)
    }

    fn record() -> TermRecord {
        let voters = Vec::from([1, 2, 3].map(node));
        let candidate = Candidate {
            node: node(1),
            address: String::new(),
            lease: Timing::DEFAULT.lease,
        };
        TermRecord::NO_LEADER.successor(candidate, Term(4), voters, 0)
    }

    fn candidacy(queue_position: QueuePosition) -> Candidacy {
        let mut candidacy = Candidacy::new(node(2), Timing::DEFAULT);
        candidacy.set_queue_position(queue_position);
        candidacy.set_term(Term(5), ms(0));
        candidacy
    }

    #[test]
    fn a_leader_with_recent_messages_is_not_replaced() {
        for queue_position in [
            QueuePosition::Lowest,
            QueuePosition::After(node(1)),
            QueuePosition::Queued,
        ] {
            let mut candidacy = candidacy(queue_position);
            candidacy.record_message(Term(5), ms(1_000));
            assert_eq!(
                candidacy.poll(&record(), false, ms(1_249)),
                None,
                "{queue_position:?}"
            );
        }
    }

    #[test]
    fn a_majority_of_voters_must_have_lost_the_leader() {
        let mut candidacy = candidacy(QueuePosition::After(node(1)));
        assert_eq!(candidacy.poll(&record(), false, ms(249)), None);
        assert_eq!(
            candidacy.poll(&record(), false, ms(250)),
            Some(Step::Ask(Term(5)))
        );
        candidacy.record_answer(node(3), Term(4), true, ms(510));
        candidacy.record_answer(node(3), Term(5), false, ms(510));
        candidacy.record_answer(node(9), Term(5), true, ms(510));
        assert_eq!(
            candidacy.poll(&record(), false, ms(520)),
            Some(Step::Ask(Term(5)))
        );
        candidacy.record_answer(node(3), Term(5), true, ms(530));
        let instead_of = Some(node(1));
        assert_eq!(
            candidacy.poll(&record(), false, ms(540)),
            Some(Step::TakeOver { instead_of })
        );
        assert_eq!(
            candidacy.poll(&record(), false, ms(900)),
            Some(Step::Ask(Term(5))),
            "answers expire"
        );
    }

    #[test]
    fn early_answers_start_no_take_over_before_the_timeout() {
        let mut candidacy = candidacy(QueuePosition::After(node(1)));
        for voter in [1, 3] {
            candidacy.record_answer(node(voter), Term(5), true, ms(400));
        }
        assert_eq!(
            candidacy.poll(&record(), false, ms(499)),
            Some(Step::Ask(Term(5)))
        );
    }

    #[test]
    fn the_first_candidate_asks_the_voters_about_a_registered_leader() {
        let step = Some(Step::TakeOver { instead_of: None });
        let mut candidacy = candidacy(QueuePosition::Lowest);
        assert_eq!(
            candidacy.poll(&record(), true, ms(500)),
            Some(Step::Ask(Term(5)))
        );
        candidacy.record_answer(node(3), Term(5), true, ms(510));
        assert_eq!(candidacy.poll(&record(), true, ms(520)), step);
        assert_eq!(
            candidacy.poll(&record(), true, ms(3_999)),
            Some(Step::Ask(Term(5)))
        );
        assert_eq!(candidacy.poll(&record(), true, ms(4_000)), step);
    }

    #[test]
    fn a_candidate_behind_another_follower_waits() {
        for queue_position in [QueuePosition::Queued, QueuePosition::After(node(3))] {
            assert_eq!(
                candidacy(queue_position).poll(&record(), false, ms(9_000)),
                None
            );
        }
    }

    #[test]
    fn the_first_candidate_takes_over_a_vacant_or_silent_term() {
        let step = Some(Step::TakeOver { instead_of: None });
        assert_eq!(
            candidacy(QueuePosition::Lowest).poll(&record(), false, ms(500)),
            step
        );
        assert_eq!(
            candidacy(QueuePosition::Lowest).poll(&record(), false, ms(499)),
            Some(Step::Ask(Term(5)))
        );
        assert_eq!(
            candidacy(QueuePosition::Lowest).poll(&TermRecord::NO_LEADER, false, ms(0)),
            step
        );
    }
}
