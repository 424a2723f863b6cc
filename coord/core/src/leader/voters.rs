//! The leader's state of the voters of this term, and rule 4, *quorum*.
//!
//! A commit lets nodes grow and renew their leases, so a superseded leader must not be able to make
//! one. It needs a majority of voters that store the register of the proposal and have not promised
//! a newer term. Once a majority has promised one, an old leader can neither raise nor renew
//! anything. No clock is involved. Without this rule, two leaders that run at once both grow their
//! nodes from the same budget, and the later one renews its grants for ever.
//!
//! A commit does *not* free the budget of a silent node. Only that node's acknowledgement or the
//! end of its lease does (rule 3, *book*).

use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

use weir_model::{
    Generation, Nanos, NodeId,
    message::{Ack, Timestamp},
    partition::Version,
};

use super::member::is_superseded;
use crate::{
    rules::{Mutation, Rules},
    timing::Timing,
    voters::majority,
};

/// The voters of this term.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Voters {
    /// Empty on a host alone, where no other leader can exist.
    voters: BTreeMap<NodeId, Voter>,
    pub(crate) rules: Rules,
}

#[derive(Clone, Debug, Default, Hash)]
struct Voter {
    last_timestamp: Option<(Timestamp, Nanos)>,
    /// The latest register for which it voted.
    voted: Generation,
    /// The latest register that this incarnation is known to store.
    base: Option<Generation>,
    /// Registers up to this generation are not used as a base, even if a late vote arrives for
    /// them.
    forgotten: Option<Generation>,
    /// The partition table that it stored at its latest vote.
    partitions: Version,
}

impl Voters {
    pub(crate) fn new(voters: Vec<NodeId>, rules: Rules) -> Self {
        Self {
            voters: voters
                .into_iter()
                .map(|voter| (voter, Voter::default()))
                .collect(),
            rules,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.voters.is_empty()
    }

    /// Returns true if the latest proposal, of this generation, is committed.
    pub(crate) fn have_committed(&self, generation: Generation) -> bool {
        let votes = self.voters.values();
        let votes = votes.filter(|voter| voter.voted >= generation).count();
        let needed = if self.is_empty() || self.rules.breaks(Mutation::TrustSession) {
            0
        } else if self.rules.breaks(Mutation::CommitByMinority) {
            self.voters.len() / 2
        } else {
            majority(self.voters.len())
        };
        votes >= needed
    }

    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.voters.keys().copied().collect()
    }

    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.voters.contains_key(&node)
    }

    /// Returns true if the condition holds for a majority of the voters.
    pub(crate) fn has_majority(&self, is_so: impl Fn(NodeId) -> bool) -> bool {
        let count = self.voters.keys().filter(|voter| is_so(**voter)).count();
        count >= majority(self.voters.len())
    }

    /// Returns true if a voter stored this partition table when it voted for `generation` or a later one.
    pub(crate) fn stores(&self, node: NodeId, table: Version, generation: Generation) -> bool {
        let voter = self.voters.get(&node);
        voter.is_some_and(|voter| voter.partitions == table && voter.voted >= generation)
    }

    /// Returns the voters for which the condition does not hold.
    pub(crate) fn others(&self, is_so: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        let voters = self.voters.keys().copied();
        voters.filter(|voter| !is_so(*voter)).collect()
    }

    /// Records the timestamp of a report or a promise. A new incarnation has lost its register.
    pub(crate) fn record_timestamp(
        &mut self,
        node: NodeId,
        timestamp: Timestamp,
        timing: Timing,
        now: Nanos,
    ) {
        let Some(voter) = self.voters.get_mut(&node) else {
            return;
        };
        if let Some(latest) = voter.last_timestamp {
            if is_superseded(timestamp.incarnation, latest, timing, now) {
                return;
            }
            if timestamp.incarnation != latest.0.incarnation {
                (voter.base, voter.partitions) = (None, Version::default());
            }
        }
        voter.last_timestamp = Some((timestamp, now));
    }

    /// Returns the latest timestamp of a voter and its time of arrival; `None` for other nodes, and
    /// before the first message.
    pub(crate) fn last_timestamp(&self, node: NodeId) -> Option<(Timestamp, Nanos)> {
        self.voters.get(&node)?.last_timestamp
    }

    /// Returns the generation on which the next update for a voter is based.
    #[allow(clippy::option_option)]
    pub(crate) fn base(&self, node: NodeId) -> Option<Option<Generation>> {
        Some(self.voters.get(&node)?.base)
    }

    /// Returns the oldest generation that serves as a base for any voter.
    pub(crate) fn oldest_base(&self) -> Option<Generation> {
        self.voters.values().filter_map(|voter| voter.base).min()
    }

    pub(crate) fn has_voted(&self, node: NodeId, generation: Generation) -> bool {
        self.voters
            .get(&node)
            .is_some_and(|voter| voter.base >= Some(generation))
    }

    /// Drops the base of each voter without a message for the duration `silence`: its next register
    /// is complete, as after a restart. `latest` is the latest proposal.
    ///
    /// Without this, data that is needed for updates, such as the pages of demoted keys, would be
    /// kept until the voter returns or is replaced.
    pub(crate) fn drop_silent_bases(&mut self, silence: Duration, latest: Generation, now: Nanos) {
        for voter in self.voters.values_mut() {
            let is_silent = voter
                .last_timestamp
                .is_none_or(|(_, at)| now - at > silence);
            if is_silent && voter.base.take().is_some() {
                voter.forgotten = Some(latest);
            }
        }
    }

    /// Makes the next register of every voter complete. `latest` is the latest proposal.
    pub(crate) fn drop_bases(&mut self, latest: Generation) {
        for voter in self.voters.values_mut() {
            (voter.base, voter.forgotten) = (None, Some(latest));
        }
    }

    /// Records a vote, and returns true if it counts. The votes of an earlier incarnation do not,
    /// since the register may be lost.
    pub(crate) fn record_vote(&mut self, ack: &Ack) -> bool {
        let Some(voter) = self.voters.get_mut(&ack.node) else {
            return false;
        };
        let is_current = voter
            .last_timestamp
            .is_some_and(|(timestamp, _)| timestamp.incarnation == ack.incarnation);
        if is_current {
            let generation = ack.position.generation;
            if generation >= voter.voted {
                (voter.voted, voter.partitions) = (generation, ack.partitions);
            }
            if Some(generation) > voter.forgotten {
                voter.base = voter.base.max(Some(generation));
            }
        }
        is_current
    }
}

#[cfg(test)]
mod tests {
    use weir_model::{Incarnation, Term, message::ProposalId};

    use super::*;

    const TIMESTAMP: Timestamp = Timestamp {
        incarnation: Incarnation(1),
        at: Nanos(1),
    };

    fn vote(node: NodeId, generation: u64) -> Ack {
        Ack {
            node,
            incarnation: TIMESTAMP.incarnation,
            position: ProposalId {
                term: Term(1),
                generation: Generation(generation),
            },
            holds: true,
            votes: true,
            partitions: Version::default(),
        }
    }

    #[test]
    fn a_silent_voter_loses_its_base_and_late_votes_do_not_restore_it() {
        let [silent, other] = [1, 2].map(NodeId::from_u128);
        let mut voters = Voters::new([silent, other].into(), Rules::ALL);
        let wait = Duration::from_secs(2);
        for node in [silent, other] {
            voters.record_timestamp(node, TIMESTAMP, Timing::DEFAULT, Nanos::ZERO);
            assert!(voters.record_vote(&vote(node, 3)));
        }
        voters.record_timestamp(other, TIMESTAMP, Timing::DEFAULT, Nanos::ZERO + wait);
        assert!(voters.record_vote(&vote(other, 9)));
        voters.drop_silent_bases(wait, Generation(9), Nanos::ZERO + wait);
        assert_eq!(voters.oldest_base(), Some(Generation(3)));
        voters.drop_silent_bases(wait, Generation(9), Nanos(1) + wait);
        assert_eq!(voters.oldest_base(), Some(Generation(9)));
        // The late answer refers to an update whose base was dropped.
        assert!(voters.record_vote(&vote(silent, 9)), "the vote counts");
        assert_eq!(voters.base(silent), Some(None));
        voters.record_vote(&vote(silent, 10));
        assert_eq!(voters.base(silent), Some(Some(Generation(10))));
    }
}
