//! The campaign for promises at the start of a term.

use alloc::{collections::BTreeSet, vec::Vec};
use core::time::Duration;

use weir_model::{Nanos, NodeId, message::ProposalId};

use crate::{
    record::{EnvelopeRecord, TermRecord},
    rules::{Mutation, Rules},
    timing::Timing,
    voters::has_majority_in_each,
};

/// The state of a campaign for promises, until the term may begin.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Campaign {
    pub(crate) sets: Vec<Vec<NodeId>>,
    /// The longest lease of any earlier leader.
    pub(crate) lease: Duration,
    /// The same, or its longest loan to another region.
    pub(crate) lease_or_loan: Duration,
    pub(crate) promised: BTreeSet<NodeId>,
    /// Voters that an operator marked as powered off. They will never vote again, and their
    /// registers are lost.
    pub(crate) powered_off: BTreeSet<NodeId>,
    /// The time at which the last required voter promised. No older leader has committed anything
    /// since.
    agreed: Option<Nanos>,
    pub(crate) latest: Option<EnvelopeRecord>,
    pub(crate) since: Nanos,
}

impl Campaign {
    pub(crate) fn new(record: TermRecord, rules: Rules, now: Nanos) -> Self {
        let mut sets = record.voter_sets();
        if rules.breaks(Mutation::FormerVotersForgotten) {
            let newest = sets.len().saturating_sub(1);
            sets.drain(..newest);
        }
        Self {
            sets,
            lease: record.lease,
            lease_or_loan: record.lease_or_loan(),
            promised: BTreeSet::new(),
            powered_off: BTreeSet::new(),
            agreed: None,
            latest: None,
            since: now,
        }
    }

    /// Checks after a promise, or for a voter that is powered off, if all majorities are complete.
    pub(crate) fn check_majorities(&mut self, now: Nanos) {
        let agreeing: BTreeSet<NodeId> = self.promised.union(&self.powered_off).copied().collect();
        if self.agreed.is_none() && has_majority_in_each(&self.sets, &agreeing) {
            self.agreed = Some(now);
        }
    }

    /// Returns true if a majority of every set has promised, so all commits of those sets are
    /// known.
    pub(crate) fn is_promised(&self) -> bool {
        has_majority_in_each(&self.sets, &self.promised)
    }

    /// Returns true if all leases of older terms have ended: W has passed since the last moment at
    /// which an older leader could commit.
    pub(crate) fn is_over(&self, now: Nanos, timing: Timing) -> bool {
        let agreed = self.agreed;
        agreed.is_some_and(|agreed| now - agreed >= timing.abstention(self.lease_or_loan))
    }

    /// Returns true if no older leader can commit, and all its leases are known or have ended.
    pub(crate) fn is_fenced(&self, now: Nanos, timing: Timing) -> bool {
        self.is_promised() || self.is_over(now, timing)
    }

    /// Returns true if the node belongs to a voter set. Promises of other nodes are ignored, since
    /// their registers could hide grants.
    pub(crate) fn has_voter(&self, node: NodeId) -> bool {
        self.sets.iter().any(|set| set.contains(&node))
    }

    pub(crate) fn is_asked(&self, node: NodeId) -> bool {
        self.has_voter(node) && !self.promised.contains(&node)
    }
}

pub(crate) fn position(record: &EnvelopeRecord) -> ProposalId {
    ProposalId {
        term: record.term,
        generation: record.generation,
    }
}

/// A pending change of voters.
#[derive(Clone, Debug, Hash)]
pub(crate) struct VoterChange {
    pub(crate) voters: Vec<NodeId>,
    pub(crate) since: Nanos,
    /// The time of the latest request for a new term. A successful request ends this leader's term,
    /// so the request may have failed.
    pub(crate) asked: Option<Nanos>,
}
