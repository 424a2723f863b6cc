//! The state of the fleet.

use serde::Serialize;
use weir_proto::admin::v1;
use weir_system::unix_time;

use super::{
    basic::{Key, Node, UNKNOWN},
    fleet::Trial,
    health,
    lists::ListProblems,
    problems,
    security::{self, Security},
};

/// `weir status`.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Status {
    pub(crate) node: Node,
    pub(crate) leader: Option<Node>,
    pub(crate) term: u64,
    pub(crate) zookeeper: Option<ZooKeeper>,
    pub(crate) policy_version: u64,
    pub(crate) members: Vec<Member>,
    pub(crate) limits: Vec<LimitStatus>,
    pub(crate) daemon_version: String,
    pub(crate) trial: Option<Trial>,
    /// Prefix lists with a problem on some host.
    pub(crate) lists: Vec<ListProblems>,
    /// The interfaces of the answering node.
    pub(crate) interfaces: Vec<Interface>,
    /// The reasons why the fleet does not work, each with its remedy.
    pub(crate) problems: Vec<String>,
    /// The failures that are still to come. They do not change the exit code.
    pub(crate) warnings: Vec<String>,
    /// The version of the requests file on the answering node; `None` without one.
    pub(crate) requests_version: Option<u64>,
    /// The identity of the fleet; `None` on a host alone.
    pub(crate) fleet_id: Option<String>,
    /// The protection of the fleet; `None` on a host alone.
    pub(crate) security: Option<Security>,
}

/// An interface that Weir is to protect.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Interface {
    pub(crate) name: String,
    pub(crate) mode: String,
    pub(crate) enforced: bool,
    /// `native`, `tc`, `generic` or `none`.
    pub(crate) hook: String,
    pub(crate) reason: String,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct ZooKeeper {
    pub(crate) connected: bool,
    pub(crate) since_ms: u64,
    pub(crate) servers: String,
    /// The reason why the host cannot join the fleet; left out if there is none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) obstacle: String,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Member {
    #[serde(flatten)]
    pub(crate) node: Node,
    pub(crate) live: bool,
    pub(crate) is_leader: bool,
    pub(crate) on_floor: bool,
    /// True if it takes no part in packet limits; left out otherwise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_no_interfaces: bool,
    pub(crate) last_report_ms: Option<u64>,
    pub(crate) policy_version: u64,
    /// The time until `forget_after` removes it; left out unless it is silent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) forgotten_in_ms: Option<u64>,
    /// The reason why `forget_after` does not remove a silent member; left out otherwise.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) never_forgotten: String,
    /// The ways in which it works badly; left out if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) ailments: Vec<String>,
    /// True if its daemon was stopped in order; left out otherwise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_stopped: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) zone: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) clock_offset_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) certificate_end_s: Option<u64>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct LimitStatus {
    pub(crate) name: String,
    pub(crate) promise: &'static str,
    pub(crate) unit: &'static str,
    /// Set for a keyed limit; `budget` is then for each key.
    pub(crate) per: Option<Key>,
    pub(crate) budget: f64,
    /// True if the limit drops all that it matches; left out otherwise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) block: bool,
    pub(crate) promise_kept: bool,
    /// The names of members that have not acknowledged the limit.
    pub(crate) pending: Vec<String>,
    pub(crate) nodes_on_floor: u32,
    pub(crate) nodes_failing_open: u32,
    /// Left out with the next two if there are none.
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) nodes_on_kept_share: u32,
    /// The names of the first of them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) keepers: Vec<String>,
    /// The most by which their shares can exceed the budget.
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) largest_excess: f64,
    pub(crate) offered_rate: f64,
    pub(crate) admitted_rate: f64,
    /// Number of keys with a fleet-wide budget of their own.
    pub(crate) hot_keys: u32,
    pub(crate) heaviest_hot: Option<HotSource>,
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

/// The heaviest hot key.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct HotSource {
    pub(crate) source: String,
    pub(crate) offered: f64,
}

impl From<v1::StatusReply> for Status {
    fn from(reply: v1::StatusReply) -> Self {
        Self::new(reply, None)
    }
}

impl Status {
    /// Returns the status of a fleet whose gates may have a problem.
    pub(crate) fn new(reply: v1::StatusReply, of_gates: Option<String>) -> Self {
        let now_s = unix_time().as_secs();
        let lists = ListProblems::among(&reply.members);
        let mut problems = problems::of_fleet(&reply, of_gates, now_s);
        problems.extend(lists.iter().filter_map(ListProblems::problem));
        Self {
            lists,
            problems,
            security: None,
            warnings: [problems::of_limits(&reply), health::warnings(&reply, now_s)].concat(),
            requests_version: reply.requests_version.filter(|version| *version > 0),
            fleet_id: Some(reply.fleet_id).filter(|id| !id.is_empty()),
            node: Node::of(reply.node),
            leader: reply.leader.map(|leader| Node::of(Some(leader))),
            term: reply.term,
            zookeeper: reply.zookeeper.map(|zookeeper| ZooKeeper {
                connected: zookeeper.connected,
                since_ms: zookeeper.since_ms,
                servers: zookeeper.servers,
                obstacle: zookeeper.obstacle,
            }),
            policy_version: reply.policy_version,
            members: reply.members.into_iter().map(Into::into).collect(),
            limits: reply.limits.into_iter().map(Into::into).collect(),
            daemon_version: reply.daemon_version,
            trial: reply.trial.map(Trial::of),
            interfaces: reply.interfaces.into_iter().map(Into::into).collect(),
        }
    }

    /// Adds the protection of the fleet, with its problem and its warning.
    pub(crate) fn add_audit(&mut self, reply: &v1::AuditReply) {
        let has_leader = self.leader.is_some();
        self.security = Some(Security::new(reply, has_leader));
        self.problems.extend(security::problem(reply));
        self.warnings.extend(security::warning(reply, has_leader));
    }
}

impl From<v1::Interface> for Interface {
    fn from(interface: v1::Interface) -> Self {
        Self {
            name: interface.name,
            hook: match interface.is_enforced {
                true => interface.mode.clone(),
                false => "none".to_owned(),
            },
            reason: interface.reason,
            mode: interface.mode,
            enforced: interface.is_enforced,
        }
    }
}

impl From<v1::Member> for Member {
    fn from(member: v1::Member) -> Self {
        let name = |ailment: v1::Ailment| {
            ailment
                .as_str_name()
                .trim_start_matches("AILMENT_")
                .to_lowercase()
        };
        Self {
            ailments: member.ailments().map(name).collect(),
            is_stopped: member.is_stopped,
            zone: member.zone,
            clock_offset_ms: member.clock_offset_ms,
            certificate_end_s: member.certificate_end_s,
            node: Node::of(member.node),
            live: member.live,
            is_leader: member.is_leader,
            on_floor: member.on_floor,
            has_no_interfaces: member.has_no_interfaces,
            last_report_ms: member.last_report_ms,
            policy_version: member.policy_version,
            forgotten_in_ms: member.forgotten_in_ms,
            never_forgotten: member.never_forgotten,
        }
    }
}

impl From<v1::LimitStatus> for LimitStatus {
    fn from(limit: v1::LimitStatus) -> Self {
        Self {
            block: limit.block(),
            promise: limit.promise().name().unwrap_or(UNKNOWN),
            unit: limit.unit().name().unwrap_or(UNKNOWN),
            per: limit.per.map(Into::into),
            budget: limit.budget,
            promise_kept: limit.promise_kept,
            pending: limit.pending.into_iter().map(|node| node.name).collect(),
            nodes_on_floor: limit.nodes_on_floor,
            nodes_failing_open: limit.nodes_failing_open,
            nodes_on_kept_share: limit.nodes_on_kept_share,
            keepers: limit.keepers,
            largest_excess: limit.largest_excess,
            offered_rate: limit.offered_rate,
            admitted_rate: limit.admitted_rate,
            hot_keys: limit.hot_keys,
            heaviest_hot: limit.heaviest_hot.map(|hot| HotSource {
                source: hot.source,
                offered: hot.offered,
            }),
            name: limit.name,
        }
    }
}
