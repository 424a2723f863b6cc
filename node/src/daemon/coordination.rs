//! The coordinator of this host: a fleet on ZooKeeper, or the embedded leader of a host alone.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use weir_coord::{embedded::Embedded, fleet::Fleet};
use weir_coord_core::{
    leader::{Input, MemberView},
    partitions::GateView,
    timing::Timing,
};
use weir_model::{
    Amount, HotKey, Limit, LimitId, Nanos, NodeId, PolicyDocument, Term, UnitsPerSecond,
    message::{FromNode, ToNode},
};
use weir_proto::admin::v1::GateState;

/// The coordinator of this host.
// Only one value exists in a process, so the size of the larger variant does not matter.
#[allow(clippy::large_enum_variant)]
pub enum Coordination {
    /// A fleet, coordinated through ZooKeeper.
    Fleet(Fleet),
    /// A host alone.
    Embedded {
        /// The node's identity.
        node: NodeId,
        /// The node's name for people.
        name: String,
        /// The protocol's timing.
        timing: Timing,
        /// The embedded leader, once there is a policy.
        embedded: Option<Embedded>,
    },
}

/// The leader's data for operators.
pub struct LeaderView {
    /// The leader's term.
    pub term: Term,
    /// All members.
    pub members: Vec<MemberView>,
    /// Limits whose upper bounds exceed the budget.
    pub over_budget: Vec<LimitId>,
    /// The limits whose burst lacks a packet for each member, and for each whether hosts take turns.
    pub short_bursts: BTreeMap<LimitId, bool>,
    /// The loans that this region has of each worldwide limit.
    pub borrowed: BTreeMap<LimitId, Amount>,
    /// Hot keys, and the rate that the fleet receives of each.
    pub hot: Vec<(HotKey, UnitsPerSecond)>,
    /// The gates of all hosts.
    pub gates: Vec<GateView>,
    /// The hosts whose files have missing counters, and the number of partitions that lack them.
    pub awaited_hosts: BTreeMap<NodeId, u32>,
    /// The hosts because of which strict limits refuse requests.
    pub blocking_hosts: BTreeSet<NodeId>,
}

impl LeaderView {
    /// Returns the part of a limit's budget that other regions have lent.
    pub fn borrowed_of(&self, limit: &Limit) -> Amount {
        self.borrowed.get(&limit.id).copied().unwrap_or_default()
    }

    /// Returns the state of each host's gate.
    pub fn gate_states(&self) -> BTreeMap<NodeId, GateState> {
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

impl Coordination {
    /// Returns the data of the leader on this host; `None` if this host does not lead.
    pub fn leader_view(&self, now: Nanos) -> Option<LeaderView> {
        match self {
            Self::Fleet(fleet) => fleet.leader().map(|leader| LeaderView {
                term: leader.term(),
                members: leader.view(now),
                over_budget: leader.over_budget_beyond_loans(now).collect(),
                short_bursts: leader.short_bursts(now),
                borrowed: leader.all_borrowed().collect(),
                hot: leader.hot_key_traffic().collect(),
                gates: leader.gates(now),
                awaited_hosts: leader.awaited_hosts(),
                blocking_hosts: leader.blocking_hosts(now),
            }),
            Self::Embedded { embedded, .. } => embedded.as_ref().map(|embedded| LeaderView {
                term: embedded.leader().term(),
                members: embedded.leader().view(now),
                over_budget: embedded.leader().over_budget().collect(),
                short_bursts: BTreeMap::new(),
                borrowed: BTreeMap::new(),
                hot: embedded.leader().hot_key_traffic().collect(),
                gates: Vec::new(),
                awaited_hosts: BTreeMap::new(),
                blocking_hosts: BTreeSet::new(),
            }),
        }
    }

    /// Returns the fleet; `None` if this host is alone.
    pub const fn fleet(&self) -> Option<&Fleet> {
        match self {
            Self::Fleet(fleet) => Some(fleet),
            Self::Embedded { .. } => None,
        }
    }

    /// Returns the current term, if it is known.
    pub fn term(&self) -> Option<Term> {
        match self {
            Self::Fleet(fleet) => fleet.term().map(|record| record.term),
            Self::Embedded { embedded, .. } => {
                embedded.as_ref().map(|embedded| embedded.leader().term())
            }
        }
    }

    /// Sets the policy that this host enforces.
    pub fn set_policy(&mut self, active: &PolicyDocument, now: Nanos) {
        let (version, policy) = (active.version, active.policy.clone());
        match self {
            Self::Fleet(fleet) => fleet.set_policy(version, policy, now),
            Self::Embedded {
                node,
                name,
                timing,
                embedded,
            } => match embedded {
                Some(embedded) => embedded.handle(Input::Policy(version, policy), now),
                None => {
                    *embedded = Some(Embedded::new(*node, name, (version, policy), *timing, now))
                }
            },
        }
    }

    /// Handles a tick. `work` is the processor time that this thread has used since the previous one.
    pub fn tick(&mut self, work: Duration, now: Nanos) {
        match self {
            Self::Fleet(fleet) => fleet.tick(work, now),
            Self::Embedded { embedded, .. } => {
                if let Some(embedded) = embedded {
                    embedded.handle(Input::Tick(work), now);
                }
            }
        }
    }

    /// Begins an orderly stop.
    pub fn begin_stop(&mut self, now: Nanos) {
        if let Self::Fleet(fleet) = self {
            fleet.begin_stop(now);
        }
    }

    /// Returns true once a daemon that stops may end.
    pub fn may_stop(&self, now: Nanos) -> bool {
        self.fleet().is_none_or(|fleet| fleet.may_stop(now))
    }

    /// Sends a message to the leader.
    pub fn send(&mut self, message: FromNode, now: Nanos) {
        match self {
            Self::Fleet(fleet) => fleet.send(message, now),
            Self::Embedded { embedded, .. } => {
                if let Some(embedded) = embedded {
                    embedded.receive(message, now);
                }
            }
        }
    }

    /// Returns the next message from a leader on this host.
    pub fn poll_message(&mut self) -> Option<ToNode> {
        match self {
            Self::Fleet(fleet) => fleet.poll_message(),
            Self::Embedded { embedded, .. } => embedded.as_mut()?.poll_message(),
        }
    }
}

/// Time since a node's last report after which operators see it as not running.
pub(super) const MEMBER_REPORT_TIMEOUT: Duration = Duration::from_secs(2);
