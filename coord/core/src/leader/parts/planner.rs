//! The planner's tables.

use alloc::vec::Vec;

use weir_model::{Limit, LimitId, Nanos, NodeId, Policy};

use super::demands::Demands;
use super::hot_keys::HotKeys;
use crate::{
    book::{Change, LimitSlot, NodeSlot},
    slots::Cached,
};

/// Maximum number of (member, limit) pairs that are planned in a tick, which bounds its work. A larger
/// fleet follows its traffic over several ticks (ADR 19). Changes of the policy or the membership
/// are applied at once, whatever the cost.
const MAX_PLANNED_PAIRS: usize = 1 << 18;

/// The planner's tables. All are derived from the rest of the leader's state, or from the latest reports.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Planner {
    /// The limits that are leased to the fleet, ordered by slot.
    pub(crate) leased_limits: Cached<Vec<LeasedLimit>>,
    pub(crate) demands: Cached<Demands>,
    /// The usual rates, for the limits that prefer known sources.
    pub(crate) usual_rates: Cached<Demands>,
    pub(crate) cache: Cached<PlanCache>,
    /// The number of different row sets created for members.
    pub(crate) rows_made: Cached<u64>,
    pub(crate) planned_at: Nanos,
}

/// A leased limit or a hot key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeasedLimit {
    pub(crate) slot: LimitSlot,
    pub(crate) id: LimitId,
    pub(crate) kind: Kind,
    /// Its index among the rows of a proposal; `None` for a demoted key, which has no row.
    pub(crate) row: Option<usize>,
}

/// The kind of a leased limit.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    /// A limit of the policy, with its index there.
    Named(usize),
    /// A hot key.
    Hot,
    /// A demoted key, of which all grants are withdrawn.
    Retired,
}

impl LeasedLimit {
    /// Returns the limit of the policy; `None` for a hot or demoted key.
    pub(crate) fn named<'a>(&self, policy: &'a Policy) -> Option<&'a Limit> {
        match self.kind {
            Kind::Named(number) => Some(&policy.limits[number]),
            Kind::Hot | Kind::Retired => None,
        }
    }

    /// Returns the limit to divide; `None` for a demoted key.
    pub(crate) fn limit<'a>(&self, policy: &'a Policy, hot: &'a HotKeys) -> Option<&'a Limit> {
        match self.kind {
            Kind::Hot => hot.limit(self.id),
            Kind::Named(_) | Kind::Retired => self.named(policy),
        }
    }
}

/// A participating member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Participant {
    pub(crate) node: NodeId,
    pub(crate) slot: NodeSlot,
    pub(crate) weight: u32,
    pub(crate) role: Role,
    /// True if the roster reserves all floors of the policy for it.
    pub(crate) has_floors: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Shares,
    /// It keeps its floors only.
    Idles,
    /// It keeps nothing.
    Leaves,
}

/// The cached state of the latest plan.
#[derive(Clone, Debug)]
pub(crate) struct PlanCache {
    pub(crate) participants: Vec<Participant>,
    /// The index in [`Leader::leased_limits`], by slot of the limit.
    pub(crate) indexes: Vec<Option<usize>>,
    /// True if every limit has to be planned again because of a change that neither the seats nor
    /// the ledger show, such as a change of membership, which also concerns members that do not
    /// participate.
    pub(crate) is_outdated: bool,
    /// The place at which the next partial plan starts.
    pub(crate) next: usize,
    pub(crate) max_pairs: usize,
    /// An empty buffer for planned changes; in a large fleet it takes megabytes.
    pub(crate) spare: Vec<PlannedChange>,
}

impl Default for PlanCache {
    fn default() -> Self {
        Self {
            participants: Vec::new(),
            indexes: Vec::new(),
            is_outdated: false,
            next: 0,
            max_pairs: MAX_PLANNED_PAIRS,
            spare: Vec::new(),
        }
    }
}

impl PlanCache {
    /// Returns the places to plan now, in order, with at most this many pairs. The next plans start with the
    /// others.
    pub(crate) fn select_due(
        &mut self,
        mut due: Vec<usize>,
        members: usize,
        max_pairs: usize,
    ) -> Vec<usize> {
        let most = (max_pairs / members.max(1)).max(1);
        if due.len() > most {
            let begin = due.partition_point(|index| *index < self.next);
            due.rotate_left(begin);
            due.truncate(most);
            self.next = due.last().map_or(0, |index| index + 1);
            due.sort_unstable();
        }
        due
    }

    /// Returns the index of a limit among the leased limits.
    pub(crate) fn index_of(&self, limit: LimitSlot) -> Option<usize> {
        self.indexes.get(limit.index()).copied().flatten()
    }
}

/// The planned changes for each node.
pub(crate) struct Plan {
    /// The participating nodes, ordered by identity.
    pub(crate) parts: Vec<Part>,
    /// Ordered by slot of the limit.
    pub(crate) changes: Vec<PlannedChange>,
}

pub(crate) struct Part {
    pub(crate) node: NodeId,
    pub(crate) slot: NodeSlot,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct PlannedChange {
    /// The index in [`Plan::parts`].
    pub(crate) part: usize,
    pub(crate) change: Change,
}

impl Plan {
    pub(crate) fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    pub(crate) fn has(&self, node: NodeId) -> bool {
        let parts = &self.parts;
        parts.binary_search_by_key(&node, |part| part.node).is_ok()
    }
}
