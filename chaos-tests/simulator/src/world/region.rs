//! A fleet as one of several regions: its daemons put the portion in force, and confirm records (rule 25).
//!
//! The znode with the region's state outlives a loss of ZooKeeper's data, as if the newest copy were stored again first.

use weir_coord_core::{leader::PortionDelay, regions::RegionState};
use weir_gate_core::{GateId, Output};
use weir_model::{
    Amount, NodeId, PolicyVersion, Units, UnitsPerSecond,
    regions::{Portion, WorldNews},
    time::millis,
};

use super::{
    World,
    gates::{limits::Customer, other_regions::RequestEvent},
    packet_loans::PacketLoans,
};
use crate::{limit::FINEST, limits::Policies, load::Load, settings::Settings};

/// The state that a fleet has as a region.
#[derive(Debug)]
pub(crate) struct Region {
    /// The content of the znode.
    pub(crate) state: RegionState,
    /// The newest limits file that has reached the region, as a version of `whole`.
    pub(crate) numbers: PolicyVersion,
    /// The limits of all regions together.
    pub(crate) whole: Policies,
    /// Each host's copy of the portion, by which its gates apportion limits.
    pub(super) copies: Vec<Portion>,
    pub(crate) loans: PacketLoans,
    /// The numbers and the per cent of the fleet's last policy.
    stamp: (PolicyVersion, u32),
    /// The fleet's newest policy for which rule 11 has held.
    promised: PolicyVersion,
    /// For each host, true if its gates have the smaller numbers of the request limits.
    pub(crate) are_lowered: Vec<bool>,
    /// The events that the regions' oracle has not seen, and the number of requests that were admitted since it looked.
    pub(crate) request_events: Vec<RequestEvent>,
    pub(crate) admissions: u64,
    /// The calls and replies of gates that are not on their way yet.
    pub(crate) token_outputs: Vec<(GateId, Output)>,
}

impl World {
    /// Returns a fleet whose limits are all worldwide. Its demand is that of a fleet with the whole limits.
    pub(crate) fn in_region(settings: Settings, state: RegionState) -> Self {
        let hosts = settings.nodes;
        let mut whole = Policies::new(hosts, false, false, 0, false);
        if settings.keeps {
            whole.keep_first_limit();
        }
        let first = PolicyVersion(1);
        let percent = state.portion().places.percent();
        let mut policies = Policies::default();
        policies.push(whole.portion_of(first, percent));
        let mut fleet = Self::with_policies(settings, policies);
        for (load, limit) in fleet.loads.iter_mut().zip(whole.leased(first)) {
            *load = Load::new(
                load.pattern(),
                hosts,
                limit.budget.rate.0 >> limit.scale.fraction_bits,
            );
        }
        fleet.gates.requests_per_step = 1;
        fleet.gates.busiest = Customer::of("world day", 0);
        fleet.region = Some(Box::new(Region {
            copies: vec![state.portion().clone(); hosts],
            loans: PacketLoans::new(&state, hosts),
            state,
            numbers: first,
            whole,
            stamp: (first, percent),
            promised: first,
            are_lowered: vec![false; hosts],
            request_events: Vec::new(),
            admissions: 0,
            token_outputs: Vec::new(),
        }));
        fleet
    }

    pub(crate) fn region(&self) -> &Region {
        self.region.as_ref().expect("the fleet is a region")
    }

    pub(crate) fn region_mut(&mut self) -> &mut Region {
        self.region.as_mut().expect("the fleet is a region")
    }

    /// Returns true if a host's daemon can change the znode now.
    pub(crate) fn can_store(&self, host: usize) -> bool {
        self.hosts[host].daemon.is_some() && !self.is_paused(host) && self.reaches_zookeeper(host)
    }

    /// Stores the news that a host has received or made.
    pub(crate) fn store_news(&mut self, host: usize, news: &WorldNews) {
        let now_ms = millis(self.node_time(host).latest());
        self.region_mut().state.receive(news, now_ms);
    }

    /// Returns the largest worldwide budget of a limit under which a host may still spend, in the finest units.
    pub(crate) fn largest_whole(&self, number: usize) -> Amount {
        let wholes = (self.region().promised.0..=self.policies.last().0).filter_map(|version| {
            let limit = &self.policies.of(PolicyVersion(version)).limits[number];
            let portion = limit.portion.filter(|portion| portion.percent > 0)?;
            Some(portion.whole.rescaled_up(limit.scale, FINEST))
        });
        wholes.fold(Amount::ZERO, Amount::max)
    }

    /// Returns the rounding that I1 allows from a change to coarser units until rule 11 holds for it: less than one new
    /// unit for each host. Runs of one fleet need none.
    pub(crate) fn rounding_of_portion(&self) -> Amount {
        let Some(region) = &self.region else {
            return Amount::ZERO;
        };
        let unit = |version| {
            let scale = self.policies.of(PolicyVersion(version)).limits[0].scale;
            1_u64 << (FINEST.fraction_bits - scale.fraction_bits)
        };
        let changes = region.promised.0..self.policies.last().0;
        let of_host: u64 = changes
            .map(|version| unit(version + 1).saturating_sub(unit(version)))
            .sum();
        let units = of_host * self.hosts.len() as u64;
        Amount {
            rate: UnitsPerSecond(units),
            burst: Units(units),
        }
    }

    /// Performs a daemon's work for the portion in one tick. Deposed leaders do it too.
    pub(super) fn follow_portion(&mut self, host: usize) {
        let Some(mut region) = self.region.take() else {
            return;
        };
        let is_current = self.can_store(host) && (!self.settings.faults || self.rng.one_in(2));
        let copy = &mut region.copies[host];
        if is_current && copy != region.state.portion() {
            copy.clone_from(region.state.portion());
            self.note(|| format!("{host}: reads {copy:?}"));
        }
        if let Some(daemon) = self.daemon(host) {
            daemon.member.set_portion(copy.revision, Some(copy));
        }
        let may_confirm = self.follow_partners(host, &mut region.loans, &region.state, is_current);
        if self.leads(host) && self.can_store(host) {
            let is_stamped = self.stamp_policy(host, &mut region);
            let copy = &region.copies[host];
            let enforced = if self.enforces(host, copy) && is_stamped {
                copy.revision
            } else {
                0
            };
            if may_confirm && let Some(now) = self.node_time(host).known() {
                region.state.confirm(enforced, millis(now));
            }
        }
        self.region = Some(region);
    }

    /// Writes a policy with the latest numbers and portion, unless another waits. Returns true if the leader has it.
    fn stamp_policy(&mut self, host: usize, region: &mut Region) -> bool {
        let leader = self.hosts[host].leader().expect("the host leads");
        let version = leader.policy_version();
        if leader.is_campaigning()
            || leader.lacks_active_policy()
            || version.0 == 0
            || version != self.zookeeper.document
        {
            return false;
        }
        if self
            .policy
            .limits
            .iter()
            .all(|limit| leader.is_promised(limit.id))
        {
            region.promised = region.promised.max(version);
        }
        let stamp @ (numbers, percent) = (region.numbers, region.state.portion().places.percent());
        if stamp == region.stamp && version == self.policies.last() {
            return true;
        }
        region.stamp = stamp;
        self.policies
            .push(region.whole.portion_of(numbers, percent));
        let next = self.policies.last();
        self.zookeeper.document = next;
        self.faults.policies += 1;
        self.note(|| format!("policy {next} written, with {percent} % of the numbers {numbers}"));
        self.notify_watchers();
        false
    }

    /// Returns true if a leader finds that no kernel and no gate has an earlier portion.
    fn enforces(&mut self, host: usize, portion: &Portion) -> bool {
        let leader = self.hosts[host].leader().expect("the host leads");
        match leader.check_portion(portion.places.percent()) {
            Ok(()) => leader.gates_enforce(portion.revision, self.steady(host)),
            Err(PortionDelay::Members(nodes)) => {
                self.remove_destroyed(nodes);
                false
            }
            Err(_) => false,
        }
    }

    /// Removes the destroyed hosts among those that delay a portion, as `weir status` tells the operator to.
    fn remove_destroyed(&mut self, mut nodes: Vec<NodeId>) {
        nodes.retain(|node| self.host_of(*node).is_none());
        for node in nodes {
            self.gates.oracle.lineage.removed.insert(node);
            if self.zookeeper.power_off(node) {
                self.note(|| format!("{node} is declared powered off"));
                self.notify_watchers();
            } else {
                self.tell_leaders(|member, now| member.remove(node, now));
            }
        }
    }
}
