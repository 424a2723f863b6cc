//! Guarantee 8, *recovers*: at the end of a run all faults are repaired, and the fleet has to work again.

use std::time::Duration;

use weir_coord_core::voters::has_majority_in_each;
use weir_model::{Amount, Nanos};

use super::{Event, World};
use crate::{host::Daemon, limit::FINEST, settings::TIMING};

/// Maximum number of ticks with a quarter of the budget idle after a recovery. Budget that moves between
/// hosts is unused for an instant.
const MAX_IDLE_TICKS: u64 = 5;

impl World {
    /// Repairs all faults, and injects no more. The check of the recovery follows later.
    pub fn repair_faults(&mut self) {
        let now = self.now;
        self.note(|| "faults are repaired".to_owned());
        self.settings.faults = false;
        self.faults.calm_from_tick = Some(self.tick_number());
        self.network.deliver_everything(now);
        self.zookeeper.down_until = self.zookeeper.down_until.min(now);
        // These events wait for the end of a pause.
        let ends = Vec::from_iter(self.hosts.iter().map(|host| host.paused_until));
        self.hasten_events(|at, event| match *event {
            Event::Arrival { to: host, .. }
            | Event::Answer { host, .. }
            | Event::Watch { host, .. }
            | Event::Resume { host, .. } => at == ends[host],
            _ => false,
        });
        for host in 0..self.hosts.len() {
            self.hosts[host].machine.end_shortage();
            self.hosts[host].paused_until = Nanos::ZERO;
            self.resume(host);
            self.hurry_stop(host);
            self.boot(host);
        }
        self.repair_gates();
        self.declare_destroyed_voters();
    }

    /// Declares destroyed voters powered off if a voter set has no majority without them, as an operator has to.
    fn declare_destroyed_voters(&mut self) {
        let existing = self.hosts.iter().map(|host| host.id).collect();
        let mut sets = self.zookeeper.term.voter_sets();
        sets.retain(|set| !has_majority_in_each(std::slice::from_ref(set), &existing));
        for node in sets.into_iter().flatten() {
            if self.host_of(node).is_none() && self.zookeeper.power_off(node) {
                self.note(|| format!("{node} is declared powered off"));
                self.gates.oracle.lineage.removed.insert(node);
                self.notify_watchers();
            }
        }
    }

    /// Checks that the fleet works again: a leader commits, every member follows it, and the budget is used.
    pub(crate) fn check_recovery(&mut self, tick: u64) {
        let calm_from = self.faults.calm_from_tick;
        if calm_from.is_none_or(|ceased| tick < ceased + self.settings.recovery_ticks()) {
            return;
        }
        let mut daemons = self.hosts.iter().filter_map(|host| host.daemon.as_ref());
        if !daemons.any(takes_part) {
            return;
        }
        let gap = self.now - self.oracle.figures.last_commit;
        let found = self
            .missing_commits(gap)
            .or_else(|| (0..self.hosts.len()).find_map(|host| self.missing_host(host)))
            .or_else(|| self.idle_budget());
        if let Some(details) = found {
            self.oracle.report_violation("guarantee 8", details);
        }
    }

    fn missing_commits(&self, gap: Duration) -> Option<String> {
        let term = &self.zookeeper.term;
        (gap > TIMING.step_down_timeout()).then(|| format!("no commit for {gap:?}: {term:?}"))
    }

    /// Returns the reason why a running host takes no part in the fleet, if there is one.
    fn missing_host(&self, host: usize) -> Option<String> {
        let state = &self.hosts[host];
        let daemon = state.daemon.as_ref().filter(|daemon| takes_part(daemon))?;
        let named = self
            .zookeeper
            .term
            .leader
            .and_then(|node| self.host_of(node));
        let Some((leader, leading)) = named.and_then(|one| Some((one, self.hosts[one].leader()?)))
        else {
            return Some(format!("{:?} has no leader", self.zookeeper.term));
        };
        if host != leader && daemon.followed != Some(leader) {
            return Some(format!(
                "{host} follows {:?}, not {leader}",
                daemon.followed
            ));
        }
        if !self.is_in_roster(host) {
            let has_room = !leading.rejects_join(state.id) && self.has_room_for_floors();
            // A removed daemon stays outside. It has no sign of the removal if it never read a roster that lists it.
            let is_removed = state.removed_in == Some(state.epoch);
            return (has_room && !is_removed).then(|| format!("{host} is not admitted"));
        }
        let is_leaving = self.removals.contains_key(&host);
        (!self.has_grant(host) && !is_leaving).then(|| format!("{host} has no grant"))
    }

    /// Returns false if the recorded floors leave no room for those of another host. After a cut, replaced hosts keep
    /// larger floors than the policy gives.
    fn has_room_for_floors(&self) -> bool {
        let policy = self.policies.of(self.zookeeper.in_force.version);
        let members = &self.zookeeper.roster.members;
        let mut leased = policy.limits.iter().filter(|limit| limit.is_leased());
        leased.all(|limit| {
            let floors = members.iter().map(|member| member.floor(limit));
            let needed = floors.fold(limit.floor, Amount::saturating_add);
            needed.rate <= limit.budget.rate && needed.burst <= limit.budget.burst
        })
    }

    /// Returns true if a host holds a lease for the first limit.
    #[must_use]
    pub fn has_grant(&self, host: usize) -> bool {
        let state = &self.hosts[host];
        let limit = &self.policies.of(state.policy()).limits[0];
        let grant = state.machine.kernel.grant(limit.id);
        let grant = grant.filter(|_| !state.machine.is_closed(limit, self.local(host)));
        let expires = grant.map(|grant| grant.expires);
        expires.is_some_and(|end| self.local(host) < end && end != Nanos::NEVER)
    }

    /// Returns the part of a rate of the first limit that the running members can get, in the finest units.
    pub(crate) fn usable_rate(&self, rate: u64) -> u64 {
        // Hosts that were replaced keep their floors, and the operator may have drained all others.
        let members = self.zookeeper.roster.members.iter();
        let (running, gone): (Vec<_>, Vec<_>) =
            members.partition(|member| self.host_of(member.node).is_some());
        let has_takers = running.iter().any(|member| !member.is_drained);
        let limit = &self.policies.of(self.zookeeper.in_force.version).limits[0];
        let floors = gone.iter().map(|member| member.floor(limit));
        let reserved = floors.map(|floor| floor.rescaled_up(limit.scale, FINEST).rate.0);
        if has_takers {
            rate.saturating_sub(reserved.sum())
        } else {
            0
        }
    }

    /// Returns the budget in use, if a quarter of it has been idle for too long.
    fn idle_budget(&mut self) -> Option<String> {
        let version = self.zookeeper.in_force.version;
        if version.0 == 0 {
            return Some("ZooKeeper has no policy".to_owned());
        }
        let budget = self.policies.budget(version, 0).rate.0;
        let held = self.hosts.iter().map(|host| {
            let limit = &self.policies.of(host.policy()).limits[0];
            let effective = host.machine.effective(limit, host.clock.at(self.now));
            effective.rescaled_up(limit.scale, FINEST).rate.0
        });
        let held: u64 = held.sum();
        let budget = self.usable_rate(budget);
        let figures = &mut self.oracle.figures;
        figures.poor_ticks = match held < budget / 4 * 3 {
            true => figures.poor_ticks + 1,
            false => 0,
        };
        (figures.poor_ticks > MAX_IDLE_TICKS).then(|| format!("{held} of {budget} in use"))
    }
}

/// Returns false for a removed host, which takes no part before its daemon restarts.
fn takes_part(daemon: &Daemon) -> bool {
    !daemon.member.is_removed()
}
