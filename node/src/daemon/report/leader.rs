//! The data of a leader on this host.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use weir_coord_core::{leader::MemberView, partitions::GateView};
use weir_model::{Amount, HotKey, Limit, LimitId, Nanos, NodeId, UnitsPerSecond};
use weir_proto::admin::v1::GateState;

use crate::daemon::Mode;

/// Time since a node's last report after which operators see it as not running.
pub(super) const MEMBER_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The leader's data for operators.
pub(super) struct LeaderView {
    /// All members.
    pub(super) members: Vec<MemberView>,
    /// Limits whose upper bounds exceed the budget.
    pub(super) over_budget: Vec<LimitId>,
    /// The limits whose burst lacks a packet for each member, and for each whether hosts take turns.
    pub(super) short_bursts: BTreeMap<LimitId, bool>,
    /// The loans that this region has of each worldwide limit.
    pub(super) borrowed: BTreeMap<LimitId, Amount>,
    /// Hot keys, and the rate that the fleet receives of each.
    pub(super) hot: Vec<(HotKey, UnitsPerSecond)>,
    /// The gates of all hosts.
    pub(super) gates: Vec<GateView>,
    /// The hosts whose files have missing counters, and the number of partitions that lack them.
    pub(super) awaited_hosts: BTreeMap<NodeId, u32>,
    /// The hosts because of which strict limits refuse requests.
    pub(super) blocking_hosts: BTreeSet<NodeId>,
}

impl LeaderView {
    /// Returns the data of the leader on this host; `None` if this host does not lead.
    pub(super) fn of(mode: &Mode, now: Nanos) -> Option<Self> {
        match mode {
            Mode::Fleet(mode) => mode.fleet.leader().map(|leader| Self {
                members: leader.view(now),
                over_budget: leader.over_budget_beyond_loans(now).collect(),
                short_bursts: leader.short_bursts(now),
                borrowed: leader.all_borrowed().collect(),
                hot: leader.hot_key_traffic().collect(),
                gates: leader.gates(now),
                awaited_hosts: leader.awaited_hosts(),
                blocking_hosts: leader.blocking_hosts(now),
            }),
            Mode::Alone(mode) => mode.leader().map(|leader| Self {
                members: leader.view(now),
                over_budget: leader.over_budget().collect(),
                short_bursts: BTreeMap::new(),
                borrowed: BTreeMap::new(),
                hot: leader.hot_key_traffic().collect(),
                gates: Vec::new(),
                awaited_hosts: BTreeMap::new(),
                blocking_hosts: BTreeSet::new(),
            }),
        }
    }

    /// Returns the part of a limit's budget that other regions have lent.
    pub(super) fn borrowed_of(&self, limit: &Limit) -> Amount {
        self.borrowed.get(&limit.id).copied().unwrap_or_default()
    }

    /// Returns the state of each host's gate.
    pub(super) fn gate_states(&self) -> BTreeMap<NodeId, GateState> {
        let mut states = BTreeMap::<_, GateState>::new();
        for view in &self.gates {
            let state = states.entry(view.gate.node).or_default();
            state.live |= view.is_live;
            state.lacks_disk |= view.is_live && !view.has_disk;
            state.partitions += view.partitions;
            state.backups += view.backups;
            state.incomplete += view.incomplete;
        }
        for (&node, &partitions) in &self.awaited_hosts {
            states.entry(node).or_default().awaited = partitions;
        }
        for &node in &self.blocking_hosts {
            states.entry(node).or_default().blocks_strict_limits = true;
        }
        states
    }
}
