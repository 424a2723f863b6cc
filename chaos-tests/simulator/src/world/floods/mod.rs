//! Floods against a limit with `prefer = "known"`, packet by packet.
//!
//! Hosts run the real table of allowances and the real `weir-known`, and the real leader divides the budget.
//!
//! - [`cases`] describes the traffic of each run, and `traffic` draws its packets;
//! - `host` decides about a packet as the kernel does, and does the daemon's part;
//! - `judge` counts at the receiver, and checks the guarantees.

pub mod cases;
mod host;
mod judge;
mod traffic;

use std::time::Duration;

use weir_model::{LimitId, Nanos};

pub use self::judge::FloodFigures;
use self::{
    cases::{FloodCase, Outage},
    host::PreferringHost,
    judge::Judge,
    traffic::Traffic,
};
use super::World;
use crate::{
    mutation::Defect,
    settings::{START_TIME, Settings},
};

/// Time for the fleet to form before the first packet.
const FORMATION: Duration = Duration::from_secs(10);
/// Time from the start of a flood to an outage.
const OUTAGE_AFTER: Duration = Duration::from_secs(5);
/// Time for which a host or a daemon stays away.
const OUTAGE: Duration = Duration::from_secs(3);

/// The state of a run with a flood.
#[derive(Debug)]
pub struct Floods {
    limit: LimitId,
    traffic: Traffic,
    hosts: Vec<PreferringHost>,
    judge: Judge,
    /// Packets up to this time have been delivered.
    delivered: Nanos,
}

impl FloodCase {
    /// Plays the case to its end, or to the first violation.
    #[must_use]
    pub fn play(&self, seed: u64, broken: Option<Defect>) -> World {
        let mut world = World::new(Settings {
            preferring_rate: Some(self.rate),
            broken,
            ..Settings::calm(seed, self.hosts, 0)
        });
        let limit = world.policy.limits[0].clone();
        let start = START_TIME + FORMATION;
        let flood = start + self.calm;
        let host = |_| PreferringHost::new(limit.id, self.capacity, broken, &mut world.rng);
        world.floods = Some(Box::new(Floods {
            limit: limit.id,
            hosts: (0..self.hosts).map(host).collect(),
            traffic: Traffic::new(self, start, seed),
            judge: Judge::new(self, &limit, start),
            delivered: world.now,
        }));
        if let Some(outage) = self.outage {
            world.run_until(flood + OUTAGE_AFTER);
            let (host, reboots) = match outage {
                Outage::Leader => (world.leader().unwrap_or(0), false),
                Outage::BusiestHost => (0, true),
            };
            world.kill(host, reboots, OUTAGE);
        }
        world.run_until(flood + self.flood);
        if let Some(floods) = &mut world.floods {
            floods.judge.finish(world.now, &mut world.oracle);
        }
        world
    }
}

impl World {
    /// Returns the figures of a run with a flood.
    #[must_use]
    pub fn flood_figures(&self) -> Option<FloodFigures> {
        self.floods.as_ref().map(|floods| floods.judge.figures())
    }

    /// Delivers all packets up to a time. It precedes every event, so each packet meets the grant of its time.
    pub(crate) fn deliver_packets(&mut self, until: Nanos) {
        let Some(floods) = &mut self.floods else {
            return;
        };
        let from = std::mem::replace(&mut floods.delivered, until);
        // Clocks are linear, and reading one takes longer than deciding about a packet.
        let clocks = self.hosts.iter().map(|host| {
            let first = host.clock.at(from).0;
            let counted = host.clock.at(until).0 - first;
            (first, counted as f64 / (until.0 - from.0).max(1) as f64)
        });
        let clocks: Vec<(u64, f64)> = clocks.collect();
        floods.traffic.begin(from);
        while let Some(packet) = floods.traffic.next_before(until) {
            let host = &mut self.hosts[packet.host];
            if !host.is_powered {
                continue;
            }
            let (first, speed) = clocks[packet.host];
            let local = Nanos(first + ((packet.at.0 - from.0) as f64 * speed) as u64);
            let kernel = &mut host.machine.kernel;
            let verdict = floods.hosts[packet.host].decide(kernel, packet.source, local);
            host.counters[0].offered += 1;
            host.counters[0].admitted += u64::from(verdict.is_admitted);
            floods.judge.count(&packet, verdict, &mut self.oracle);
        }
    }

    /// Restores the history of a daemon that starts.
    pub(crate) fn start_known_sources(&mut self, host: usize) {
        let local = self.local(host);
        if let Some(floods) = &mut self.floods {
            floods.hosts[host].start_daemon(local);
        }
    }

    /// Performs a daemon's tick for known sources.
    pub(crate) fn tick_known_sources(&mut self, host: usize) {
        if self.floods.is_none() {
            return;
        }
        let share = self.rate(0, host);
        let local = self.local(host);
        if let Some(floods) = &mut self.floods {
            let usual = floods.hosts[host].tick(share, local).usual(floods.limit);
            self.hosts[host].counters[0].usual = usual;
        }
    }

    /// Removes the table of a host that loses power.
    pub(crate) fn lose_known_sources(&mut self, host: usize) {
        if let Some(floods) = &mut self.floods {
            floods.hosts[host].lose_power(&mut self.rng);
        }
    }
}
