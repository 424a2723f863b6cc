//! Hosts that come and go: orderly stops, replacements, restarts of the whole fleet, and lost state files.

use std::time::Duration;

use weir_model::NodeId;

use super::World;
use crate::{
    host::{AfterStop, Stop},
    settings::TIMING,
};

/// Ticks for which a fleet has been complete and undisturbed before an autoscaler replaces a host: three leases.
const STEADY_TICKS: u64 = 60;

/// The fewest hosts of which one can be lost for good at any time.
const MIN_HOSTS_FOR_REPLACEMENT: usize = 3;

impl World {
    /// Draws the comings and goings of one tick.
    pub(crate) fn inject_churn(&mut self) {
        self.faults.steady_ticks = match self.is_steady() {
            true => self.faults.steady_ticks + 1,
            false => 0,
        };
        let is_stopping = self.hosts.iter().any(|host| host.stop.is_some());
        let has_room = self.leader().and_then(|host| self.hosts[host].leader());
        let has_room = has_room.is_some_and(|leader| !leader.rejects_join(self.next_identity()));
        let may_replace = self.faults.steady_ticks >= STEADY_TICKS
            && self.hosts.len() >= MIN_HOSTS_FOR_REPLACEMENT
            && has_room;
        if may_replace && self.rng.one_in(10) {
            let host = self.random_host();
            match self.rng.one_in(2) {
                true => self.stop(host, Duration::ZERO, AfterStop::Replace),
                false => self.replace(host),
            }
        } else if !is_stopping && self.rng.one_in(100 * self.faults.rarity.min(12)) {
            self.restart_all();
        } else if !is_stopping && self.rng.one_in(40 * self.faults.rarity) {
            let host = self.random_host();
            let back_after = self.rng.up_to_ms(3_000);
            self.stop(host, Duration::ZERO, AfterStop::Reboot(back_after));
        } else if !self.is_data_lost() && self.rng.one_in(100 * self.faults.rarity) {
            let host = self.random_host();
            self.lose_state_file(host);
        }
    }

    /// Returns true if all hosts are members, run, and reach each other and ZooKeeper, and a leader commits.
    fn is_steady(&self) -> bool {
        let is_well = |host: usize| {
            let state = &self.hosts[host];
            state
                .daemon
                .as_ref()
                .is_some_and(|daemon| daemon.pending_take_over.is_none())
                && state.stop.is_none()
                && state.machine.has_resources()
                && !self.is_paused(host)
                && self.is_in_roster(host)
        };
        self.zookeeper.down_until <= self.now
            && self.now - self.oracle.figures.last_commit <= TIMING.step_down_timeout()
            && self.network.is_whole()
            && self.removals.is_empty()
            && (0..self.hosts.len()).all(is_well)
    }

    /// Stops and starts all hosts, in any order and with small delays.
    pub fn restart_all(&mut self) {
        self.note(|| "all hosts restart".to_owned());
        self.faults.full_restarts += 1;
        let spread_ms = [10, 300, 2_000][self.rng.index(3)];
        let reboots = self.rng.one_in(2);
        for host in 0..self.hosts.len() {
            let after = self.rng.up_to_ms(spread_ms);
            let back_after = self.rng.up_to_ms(spread_ms);
            let then = match reboots {
                true => AfterStop::Reboot(back_after),
                false => AfterStop::Restart(back_after),
            };
            self.stop(host, after, then);
        }
    }

    /// Stops a host as a service manager does, `after` from now.
    pub fn stop(&mut self, host: usize, after: Duration, then: AfterStop) {
        if self.hosts[host].daemon.is_some() {
            let from = self.now + after;
            self.hosts[host].stop = Some(Stop { from, then });
        }
    }

    /// Continues the orderly stops.
    pub(crate) fn advance_stops(&mut self) {
        for host in 0..self.hosts.len() {
            let stop = self.hosts[host].stop.filter(|stop| stop.from <= self.now);
            let Some(Stop { then, .. }) = stop.filter(|_| !self.is_paused(host)) else {
                continue;
            };
            if !matches!(then, AfterStop::Restart(_)) && !self.stop_gates(host) {
                continue;
            }
            let may_stop = self.drive(host, |daemon, now| {
                daemon.member.begin_stop(now);
                daemon.member.may_stop(now)
            });
            if may_stop != Some(false) {
                self.finish_stop(host, then);
            }
        }
    }

    /// Ends a stop at once.
    pub(crate) fn hurry_stop(&mut self, host: usize) {
        if let Some(stop) = self.hosts[host].stop {
            self.finish_stop(host, stop.then);
        }
    }

    fn finish_stop(&mut self, host: usize, then: AfterStop) {
        self.hosts[host].stop = None;
        let session = self.daemon(host).and_then(|daemon| daemon.session);
        if let Some(session) = session.filter(|_| self.reaches_zookeeper(host)) {
            self.zookeeper.expire(session);
            self.notify_watchers();
        }
        match then {
            AfterStop::Restart(back_after) => self.kill(host, false, back_after),
            AfterStop::Reboot(back_after) => self.kill(host, true, back_after),
            AfterStop::Replace => self.replace(host),
        }
    }

    /// Destroys a host. One with a new identity and an empty disk takes its place.
    pub fn replace(&mut self, host: usize) {
        let (node, back_after) = (self.next_identity(), self.rng.up_to_ms(500));
        self.note(|| format!("{host}: is replaced by {node}"));
        self.faults.replacements += 1;
        self.faults.steady_ticks = 0;
        self.kill(host, true, back_after);
        self.destroy_files_of_gates(host, back_after);
        self.hosts[host].id = node;
        self.hosts[host].machine.disk.lose();
        self.index_of_node.insert(node, host);
    }

    fn next_identity(&self) -> NodeId {
        // The order of identities says nothing about the age of hosts.
        let number = self.index_of_node.len() as u64 + 1;
        NodeId::from_u128(u128::from(number.wrapping_mul(0x9e37_79b9_7f4a_7c15)))
    }

    /// Kills a daemon, whose state file is cut short or missing at the next start.
    pub fn lose_state_file(&mut self, host: usize) {
        self.crash(host);
        self.note(|| format!("{host}: loses its state file"));
        self.faults.lost_files += 1;
        self.hosts[host].machine.disk.lose();
    }

    /// Returns the index of a host; `None` if it was replaced, or never existed.
    #[must_use]
    pub fn host_of(&self, node: NodeId) -> Option<usize> {
        let host = *self.index_of_node.get(&node)?;
        (self.hosts[host].id == node).then_some(host)
    }
}
