//! The daemon's state as replies for operators.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::Duration,
};

use weir_coord::{fleet::Fleet, zookeeper::Notes};
use weir_coord_core::{
    follower::Grant,
    leader::{Absence, GrantView, MemberHealth, MemberView, ShareView},
    partitions::GateView,
    record::MemberRecord,
};
use weir_model::{
    Limit, LimitId, Nanos, NodeId, Policy, UnitsPerSecond, message::ListReport, prefix::Prefix,
    time::millis,
};
use weir_proto::admin::v1;

use super::{
    conditions::{ailments, certificate_end_s},
    leader::{LeaderView, MEMBER_REPORT_TIMEOUT},
    sums::{Sums, burst_to_write, is_endless, is_on_floor, kept_rate, limit_row, limit_status},
};
use crate::daemon::{
    Mode, NodeInfo, bans::BanWriter, clock::HostClock, enforcement::Enforcement,
    observation::rates, traffic_history::TrafficHistory,
};

/// The daemon's state at one moment.
pub(in crate::daemon) struct View<'a> {
    /// Constant properties of the node.
    pub(super) node_info: &'a NodeInfo,
    /// The limits on this host.
    pub(super) enforcement: &'a Enforcement,
    /// The fleet, or the leader of a host alone.
    pub(super) mode: &'a Mode,
    /// The clock for timeouts.
    pub(super) clock: &'a HostClock,
    /// The history of traffic.
    pub(super) traffic_history: &'a TrafficHistory,
    /// The bans and the offenders.
    pub(super) bans: &'a BanWriter,
}

/// Maximum number of rows about pending members in a reply, over all limits. Each takes up to 100 bytes. Beyond
/// it, each limit lists fewer members, but at least one.
const MAX_PENDING_ROWS: usize = 100_000;
/// Maximum number of sources for a limit in a reply.
pub(super) const MAX_TOP_SOURCES: usize = 100;

impl View<'_> {
    fn empty_policy() -> &'static Policy {
        static EMPTY: std::sync::OnceLock<Policy> = std::sync::OnceLock::new();
        EMPTY.get_or_init(Policy::default)
    }

    /// Returns the active policy, or an empty one.
    pub(super) fn policy(&self) -> &Policy {
        match self.enforcement.policy() {
            Some(active) => &active.policy,
            None => Self::empty_policy(),
        }
    }

    /// Returns the limits that this host enforces.
    fn enforced_limits(&self) -> &[Limit] {
        let dataplane = self.enforcement.dataplane();
        dataplane.map_or(&[], |_| &self.policy().limits)
    }

    /// Returns true if a node is registered without interfaces.
    fn has_no_interfaces(&self, node: NodeId) -> bool {
        let mut live = self.mode.fleet().into_iter().flat_map(|fleet| fleet.live());
        live.any(|live| live.record.node == node && !live.record.limits_packets())
    }

    /// Returns the leader's data, if this node leads.
    pub(super) fn leader(&self) -> Option<LeaderView> {
        LeaderView::of(self.mode, self.clock.steady())
    }

    /// Returns this node's own data, in the form of a leader's.
    pub(super) fn local_view(&self) -> LeaderView {
        let now = weir_loader::now();
        let limits = self.enforced_limits().iter().map(|limit| {
            // Other grants follow from the policy, and take time to read.
            let held = if limit.is_leased() {
                self.enforcement.held_of(limit)
            } else {
                Grant::floor(limit.id, limit.floor)
            };
            ShareView {
                limit: limit.id,
                granted: held.amount,
                envelope: held.amount,
                held: GrantView {
                    amount: held.effective(now),
                    lease_left: held.expires - now,
                },
                rates: self.enforcement.rates(limit.id),
            }
        });
        let record = MemberRecord {
            node: self.node_info.node,
            name: self.node_info.name.clone(),
            weight: 1,
            floors: Vec::new(),
            is_drained: false,
            is_powered_off: false,
            membership_lease: None,
        };
        LeaderView {
            gates: Vec::new(),
            awaited_hosts: BTreeMap::new(),
            blocking_hosts: BTreeSet::new(),
            members: vec![MemberView {
                record,
                report_age: Some(Duration::ZERO),
                policy: Some(self.enforcement.policy_version()),
                limits: limits.collect(),
                lists: self.enforcement.lists().report().to_vec(),
                has_open_interface: false,
                health: MemberHealth {
                    is_deaf: self.lacks_leader(),
                    ..MemberHealth::default()
                },
                absence: None,
            }],
            over_budget: Vec::new(),
            short_bursts: BTreeMap::new(),
            borrowed: BTreeMap::new(),
            hot: Vec::new(),
        }
    }

    /// Returns true if no leader commits, or this node reaches none.
    fn lacks_leader(&self) -> bool {
        self.mode
            .fleet()
            .is_some_and(|fleet| fleet.lacks_leader(self.clock.steady()))
    }

    /// Returns true if the host that holds the term is shown as the leader.
    fn has_working_leader(&self) -> bool {
        !self.lacks_leader() || self.is_cut_off()
    }

    fn is_cut_off(&self) -> bool {
        self.mode
            .fleet()
            .is_some_and(|fleet| fleet.is_cut_off(self.clock.steady()))
    }

    /// Returns the leader, as far as this node knows it.
    pub(super) fn leader_node(&self) -> Option<v1::Node> {
        match self.mode.fleet() {
            None => Some(self.this_node()),
            Some(fleet) => {
                let term = fleet.term()?;
                let leader = term.leader?;
                let name = fleet
                    .members()
                    .iter()
                    .find(|member| member.node == leader)
                    .map(|member| member.name.clone())
                    .or_else(|| self.live_name(leader))
                    .unwrap_or_default();
                Some(v1::Node::new(leader, name, term.address.clone()))
            }
        }
    }

    pub(super) fn this_node(&self) -> v1::Node {
        v1::Node::new(
            self.node_info.node,
            self.node_info.name.clone(),
            self.node_info.address.clone(),
        )
    }

    fn live_name(&self, node: NodeId) -> Option<String> {
        let live = self.mode.fleet()?.live();
        live.iter()
            .find(|live| live.record.node == node)
            .map(|live| live.record.name.clone())
    }

    /// Returns the state of the fleet, as far as this node knows it.
    pub(super) fn status(&self) -> v1::StatusReply {
        self.status_with(self.leader().as_ref())
    }

    /// Returns the state of the fleet, with the leader's data if this node leads.
    pub(super) fn status_with(&self, leader: Option<&LeaderView>) -> v1::StatusReply {
        let own = leader.is_none().then(|| self.local_view());
        let mut sums = self.sums(leader.or(own.as_ref()));
        let pending = self.pending(leader);
        let over_budget = leader.map_or(&[][..], |leader| &leader.over_budget);
        let limits = self.policy().limits.iter().map(|limit| {
            let sums = sums.remove(&limit.id).unwrap_or_default();
            let (hot_keys, heaviest_hot) = self.hot_of(limit, leader);
            let takes_turns = leader.and_then(|leader| leader.short_bursts.get(&limit.id));
            v1::LimitStatus {
                burst_to_write: takes_turns.map(|_| burst_to_write(limit, self.member_count())),
                takes_turns: takes_turns == Some(&true),
                pending: pending.clone(),
                hot_keys,
                heaviest_hot,
                ..limit_status(limit, &sums, over_budget.contains(&limit.id))
            }
        });
        v1::StatusReply {
            limits: limits.collect(),
            ..self.fleet(leader)
        }
    }

    /// Returns the state of the fleet without its limits.
    pub(super) fn fleet(&self, leader: Option<&LeaderView>) -> v1::StatusReply {
        let fleet = self.mode.fleet();
        let zookeeper = fleet.map(|fleet| {
            let connection = fleet.connection();
            v1::ZooKeeper {
                connected: connection.is_up,
                since_ms: millis(connection.since.elapsed()),
                servers: self.node_info.zookeeper_servers.clone(),
                obstacle: fleet.obstacle().unwrap_or_default(),
            }
        });
        v1::StatusReply {
            node: Some(self.this_node()),
            leader: self.leader_node().filter(|_| self.has_working_leader()),
            term: self.term(),
            zookeeper,
            policy_version: self.enforcement.policy_version().0,
            members: self.members(leader),
            limits: Vec::new(),
            daemon_version: env!("CARGO_PKG_VERSION").to_owned(),
            voters: self.voters(),
            trial: None,
            interfaces: Vec::new(),
            interface_problems: Vec::new(),
            limits_sparing_management: self.limits_sparing_management(),
            lacks_leader: self.lacks_leader(),
            is_cut_off: self.is_cut_off(),
            connection_failure: fleet
                .and_then(Fleet::connection_failure)
                .unwrap_or_default(),
            waiting: self.waiting(),
            copies: self.copies(),
            ..v1::StatusReply::default()
        }
    }

    /// Returns the hosts that wait for the identity of another one.
    fn copies(&self) -> Vec<v1::Node> {
        let copies = self
            .mode
            .fleet()
            .into_iter()
            .flat_map(|fleet| &fleet.notes().copies);
        let named = copies.filter_map(|(node, address)| {
            Some(v1::Node::new(
                *node,
                self.live_name(*node)?,
                address.clone(),
            ))
        });
        named.collect()
    }

    /// Returns the hosts for which the roster has no place, if this node leads.
    fn waiting(&self) -> Vec<v1::Node> {
        let Some((fleet, leader)) = self.mode.fleet().and_then(|one| Some((one, one.leader()?)))
        else {
            return Vec::new();
        };
        let records = fleet.live().iter().map(|live| &live.record);
        let rejected = records.filter(|record| leader.rejects_join(record.node));
        rejected
            .map(|record| v1::Node::new(record.node, record.name.clone(), record.address.clone()))
            .collect()
    }

    /// Returns the current term; 0 if ZooKeeper has not reported one. A host alone always has the same term.
    pub(super) fn term(&self) -> u64 {
        self.mode.term().unwrap_or_default().0
    }

    /// Returns the voters.
    fn voters(&self) -> Vec<v1::Node> {
        let Some(fleet) = self.mode.fleet() else {
            return Vec::new();
        };
        let voters = fleet.term().into_iter().flat_map(|term| &term.voters);
        voters
            .map(|voter| {
                let member = fleet.members().iter().find(|member| member.node == *voter);
                let name = member.map(|member| member.name.clone());
                let name = name.or_else(|| self.live_name(*voter)).unwrap_or_default();
                v1::Node::new(*voter, name, self.address_of(*voter))
            })
            .collect()
    }

    fn members(&self, leader: Option<&LeaderView>) -> Vec<v1::Member> {
        let mut members: Vec<v1::Member> = match (leader, self.mode.fleet()) {
            (Some(leader), _) => {
                let gates = leader.gate_states();
                let mut views = BTreeMap::<NodeId, Vec<&GateView>>::new();
                for view in &leader.gates {
                    views.entry(view.gate.node).or_default().push(view);
                }
                let member = |member: &MemberView| {
                    let node = member.record.node;
                    self.member(
                        member,
                        gates.get(&node).copied(),
                        views.get(&node).map_or(&[], Vec::as_slice),
                    )
                };
                leader.members.iter().map(member).collect()
            }
            (None, Some(fleet)) => fleet
                .members()
                .iter()
                .map(|member| self.member_from_roster(member))
                .collect(),
            (None, None) => Vec::new(),
        };
        members.sort_by(|a, b| name_of(a.node.as_ref()).cmp(name_of(b.node.as_ref())));
        members
    }

    fn member(
        &self,
        member: &MemberView,
        gate: Option<v1::GateState>,
        gates: &[&GateView],
    ) -> v1::Member {
        let (node, no_notes) = (member.record.node, Notes::default());
        let notes = self.mode.fleet().map_or(&no_notes, Fleet::notes);
        let has_fallen = |share: &ShareView| {
            self.policy()
                .limit(share.limit)
                .is_some_and(|limit| is_on_floor(limit, member, share))
        };
        v1::Member {
            ailments: ailments(member, gates, notes)
                .into_iter()
                .map(Into::into)
                .collect(),
            clock_offset_ms: member.health.clock_offset_ms,
            certificate_end_s: certificate_end_s(member, gates),
            node: Some(self.node_of(member)),
            live: self.is_live(node, member.report_age),
            is_leader: node == self.node_info.node && self.has_working_leader(),
            on_floor: member.limits.iter().any(has_fallen),
            last_report_ms: member.report_age.map(millis),
            policy_version: member.policy.unwrap_or_default().0,
            lists: self.lists(&member.lists),
            has_no_interfaces: self.has_no_interfaces(node),
            has_open_interface: member.has_open_interface,
            gate,
            forgotten_in_ms: match member.absence {
                Some(Absence::ForgottenIn(left)) => Some(millis(left)),
                _ => None,
            },
            never_forgotten: match member.absence {
                Some(Absence::Unacknowledged) => "it has not acknowledged `forget_after`",
                Some(Absence::KeepsLock) => "it keeps the slot of a lock",
                Some(Absence::HasCounters) => "it has the last copy of some counters",
                Some(Absence::ForgottenIn(_)) | None => "",
            }
            .to_owned(),
            ..self.registration(node)
        }
    }

    /// Returns the facts about a member that every node has from ZooKeeper.
    fn registration(&self, node: NodeId) -> v1::Member {
        let Some(fleet) = self.mode.fleet() else {
            return v1::Member::default();
        };
        let live = fleet.live().iter().find(|live| live.record.node == node);
        let had_gate = fleet.notes().stopped.get(&node).filter(|_| live.is_none());
        v1::Member {
            zone: live
                .and_then(|live| live.record.zone.clone())
                .unwrap_or_default(),
            is_stopped: had_gate.is_some(),
            had_gate: had_gate == Some(&true),
            ..v1::Member::default()
        }
    }

    /// Returns the lists of the active policy by their paths.
    pub(super) fn lists(&self, reports: &[ListReport]) -> Vec<v1::PrefixList> {
        if reports.is_empty() {
            return Vec::new();
        }
        let named = self.policy().limits.iter();
        let named: BTreeMap<u64, &str> = named
            .flat_map(|limit| limit.matches.lists())
            .map(|path| (LimitId::of(path).0, path))
            .collect();
        let known = reports.iter().filter_map(|list| {
            Some(v1::PrefixList {
                path: (*named.get(&list.path)?).to_owned(),
                digest: list.digest,
                has_fault: list.has_fault,
            })
        });
        known.collect()
    }

    /// Returns a member from the roster, without a leader's data.
    fn member_from_roster(&self, member: &MemberRecord) -> v1::Member {
        let is_this = member.node == self.node_info.node;
        let leader = self.mode.fleet().and_then(|fleet| fleet.term()?.leader);
        v1::Member {
            node: Some(v1::Node::new(
                member.node,
                member.name.clone(),
                self.address_of(member.node),
            )),
            live: self.is_live(member.node, None),
            is_leader: leader == Some(member.node) && self.has_working_leader(),
            certificate_end_s: is_this.then(weir_tls::earliest_certificate_end).flatten(),
            on_floor: is_this && self.limits_on_local_floor() > 0,
            last_report_ms: None,
            has_no_interfaces: self.has_no_interfaces(member.node),
            has_open_interface: false,
            gate: None,
            forgotten_in_ms: None,
            never_forgotten: String::new(),
            policy_version: if is_this {
                self.enforcement.policy_version().0
            } else {
                0
            },
            lists: if is_this {
                self.lists(self.enforcement.lists().report())
            } else {
                Vec::new()
            },
            ..self.registration(member.node)
        }
    }

    fn node_of(&self, member: &MemberView) -> v1::Node {
        let node = member.record.node;
        v1::Node::new(node, member.record.name.clone(), self.address_of(node))
    }

    fn address_of(&self, node: NodeId) -> String {
        if node == self.node_info.node {
            return self.node_info.address.clone();
        }
        self.mode
            .fleet()
            .and_then(|fleet| fleet.live().iter().find(|live| live.record.node == node))
            .map(|live| live.record.address.clone())
            .unwrap_or_default()
    }

    fn is_live(&self, node: NodeId, heard: Option<Duration>) -> bool {
        node == self.node_info.node
            || heard.is_some_and(|ago| ago < MEMBER_REPORT_TIMEOUT)
            || self
                .mode
                .fleet()
                .is_some_and(|fleet| fleet.live().iter().any(|live| live.record.node == node))
    }

    /// Returns the number of members; 1 on a host alone.
    pub(super) fn member_count(&self) -> u32 {
        let fleet = self.mode.fleet();
        let members = fleet.map_or(1, |fleet| fleet.members().len());
        u32::try_from(members).unwrap_or(u32::MAX)
    }

    /// Returns the largest rate that a member may have kept of a limit. For this host it is known.
    fn kept_rate(
        &self,
        limit: &Limit,
        member: &MemberView,
        share: &ShareView,
    ) -> Option<UnitsPerSecond> {
        // The share of a lone member is all that the fleet admits, so it cannot exceed the budget.
        let members = Some(self.member_count()).filter(|members| *members != 1)?;
        let most = kept_rate(limit, member, share, members)?;
        match member.record.node == self.node_info.node && limit.is_leased() {
            true => Some(self.enforcement.held_of(limit).floor.rate).filter(|rate| rate.0 > 0),
            false => Some(most),
        }
    }

    /// Returns the number of strict limits for which this host is on its floor.
    pub(super) fn limits_on_local_floor(&self) -> usize {
        let now = weir_loader::now();
        self.enforced_limits()
            .iter()
            .filter(|limit| limit.is_leased() && !limit.is_kept())
            .filter(|limit| {
                let held = self.enforcement.held_of(limit);
                held.expires <= now || held.expires == Nanos::NEVER
            })
            .count()
    }

    /// Returns the members that have not activated this node's policy yet, if this node leads.
    pub(super) fn pending(&self, leader: Option<&LeaderView>) -> Vec<v1::Node> {
        let version = self.enforcement.policy_version();
        let most = (MAX_PENDING_ROWS / self.policy().limits.len().max(1)).max(1);
        leader
            .into_iter()
            .flat_map(|leader| &leader.members)
            .filter(|member| member.policy != Some(version))
            .map(|member| self.node_of(member))
            .take(most)
            .collect()
    }

    /// Returns the sums of all members' counters and grants for each limit.
    pub(super) fn sums(&self, known: Option<&LeaderView>) -> HashMap<LimitId, Sums> {
        let mut sums: HashMap<LimitId, Sums> = HashMap::new();
        let members = known.into_iter().flat_map(|known| &known.members);
        for member in members {
            for share in &member.limits {
                if let Some(limit) = self.policy().limit(share.limit) {
                    sums.entry(limit.id).or_default().add(
                        limit,
                        member,
                        share,
                        self.kept_rate(limit, member, share),
                    );
                }
            }
        }
        sums
    }

    /// Returns every limit, summed over the fleet if this node leads, otherwise for this node alone. Each has
    /// up to `top` of the heaviest sources that this node received.
    pub(in crate::daemon) fn limits(&self, top: usize) -> v1::LimitsReply {
        let leader = self.leader().unwrap_or_else(|| self.local_view());
        let mut sums = self.sums(Some(&leader));
        let unmatched = self.unmatched();
        let limits = self
            .policy()
            .limits
            .iter()
            .map(|limit| {
                let sums = sums.remove(&limit.id).unwrap_or_default();
                let row = v1::LimitRow {
                    never_matched: unmatched.reason(limit).unwrap_or_default(),
                    ..limit_row(limit, &sums, self.member_count())
                };
                match top {
                    0 => row,
                    top => self.with_top(limit, row, top.min(MAX_TOP_SOURCES)),
                }
            })
            .collect();
        v1::LimitsReply {
            limits,
            node: Some(self.this_node()),
        }
    }

    fn with_top(&self, limit: &Limit, row: v1::LimitRow, top: usize) -> v1::LimitRow {
        let now = weir_loader::now();
        let seen = self.enforcement.observation();
        let breakdown = seen.breakdown(limit.id, top);
        let span = seen.span(limit.id, now);
        let networks = breakdown
            .networks
            .iter()
            .map(|one| rates(*one, span).into());
        let per_second = |tokens: u64| tokens as f64 / span.as_secs_f64();
        v1::LimitRow {
            top_networks: networks.collect(),
            top_unlisted: Some(v1::HeavySource {
                offered: per_second(breakdown.unlisted.offered),
                dropped: per_second(breakdown.unlisted.dropped),
                error: per_second(breakdown.unlisted.error),
                ..v1::HeavySource::default()
            }),
            top_offered: per_second(breakdown.offered),
            top_seconds: span.as_secs_f64(),
            top_left_out: seen.is_left_out(limit.id),
            top: self.heaviest(limit, top, now),
            ..row
        }
    }

    /// Returns up to `most` of the heaviest sources of a limit on this node.
    pub(super) fn heaviest(&self, limit: &Limit, most: usize, now: Nanos) -> Vec<v1::HeavySource> {
        let top = self.enforcement.observation().top(limit.id, most, now);
        let top = top.into_iter().map(|source| v1::HeavySource {
            leased: self.leased(limit, source.source, now),
            ..source.into()
        });
        top.collect()
    }

    /// Returns the rate that a key's lease allows on this node, in tokens per second; `None` if it is not hot.
    fn leased(&self, limit: &Limit, key: Prefix, now: Nanos) -> Option<f64> {
        let hot = self.hot_limit(limit, key)?;
        let rate = self.enforcement.held_of(&hot).effective(now).rate;
        Some(limit.scale.tokens_per_second(rate))
    }

    /// Returns every limit on every node if this node leads, otherwise on this node alone.
    pub(in crate::daemon) fn nodes(&self) -> v1::NodesReply {
        let leads = self.leader();
        let fleet = self.mode.fleet();
        let is_leader = leads.is_some();
        let leader = leads.unwrap_or_else(|| self.local_view());
        let nodes = self.node_rows(&leader, is_leader, |member| self.node_limits(member));
        let live = fleet.into_iter().flat_map(|fleet| fleet.live());
        let versions = live.map(|live| (live.record.node.to_string(), live.record.version.clone()));
        v1::NodesReply {
            nodes,
            daemon_versions: versions.collect(),
        }
    }

    /// Returns all members by name, each with the limits that `limits` selects.
    pub(super) fn node_rows(
        &self,
        leader: &LeaderView,
        is_leader: bool,
        limits: impl Fn(&MemberView) -> Vec<v1::NodeLimit>,
    ) -> Vec<v1::NodeRow> {
        let row = |member: &MemberView| v1::NodeRow {
            node: Some(self.node_of(member)),
            live: self.is_live(member.record.node, member.report_age),
            is_leader: is_leader
                && member.record.node == self.node_info.node
                && self.has_working_leader(),
            limits: limits(member),
        };
        let mut nodes: Vec<v1::NodeRow> = leader.members.iter().map(row).collect();
        nodes.sort_by(|a, b| name_of(a.node.as_ref()).cmp(name_of(b.node.as_ref())));
        nodes
    }

    pub(super) fn node_limits(&self, member: &MemberView) -> Vec<v1::NodeLimit> {
        let shares = member.limits.iter().map(|share| (share.limit, share));
        let shares: HashMap<LimitId, &ShareView> = shares.collect();
        let limits = self.policy().limits.iter();
        limits
            .filter_map(|limit| Some(self.node_limit(limit, member, shares.get(&limit.id)?)))
            .collect()
    }

    pub(super) fn node_limit(
        &self,
        limit: &Limit,
        member: &MemberView,
        share: &ShareView,
    ) -> v1::NodeLimit {
        let is_leased = limit.is_leased();
        let left = share
            .held
            .lease_left
            .saturating_sub(member.report_age.unwrap_or_default());
        let on_floor = is_on_floor(limit, member, share);
        let kept = self.kept_rate(limit, member, share).filter(|_| is_leased);
        // Reports are of different moments, but the shares of one proposal add up. The remaining budget of other
        // limits follows from the policy.
        let held = match (is_leased, on_floor) {
            (true, false) => share.granted,
            (true, true) => share.held.amount.min(share.envelope),
            (false, _) => limit.floor,
        };
        let per_second = |rate| limit.scale.tokens_per_second(rate);
        v1::NodeLimit {
            limit: limit.name.clone(),
            unit: v1::Unit::from(limit.cost).into(),
            rate: per_second(limit.budget.rate),
            share: per_second(kept.unwrap_or(held.rate)),
            floor: per_second(limit.floor.rate),
            offered: per_second(share.rates.arrived),
            admitted: per_second(share.rates.admitted),
            dropped: per_second(share.rates.dropped),
            lease_left_ms: (is_leased && !is_endless(share.held.lease_left)).then(|| millis(left)),
            on_floor,
            per: limit.per.map(Into::into),
            block: Some(limit.is_block()),
        }
    }
}

fn name_of(node: Option<&v1::Node>) -> &str {
    node.map_or("", |node| node.name.as_str())
}
