//! Helpers for scripted runs and measurements.

use std::{collections::BTreeSet, time::Duration};

use weir_model::Nanos;

use super::World;
use crate::{limit::FINEST, settings::START_TIME};

/// The time after which [`World::time_until`] gives up.
const MAX_WAIT_MS: u64 = 20_000;
/// The time between two tests of its condition.
const POLL_INTERVAL_MS: u64 = 5;

impl World {
    /// Runs until `ms` milliseconds after the start, or until the first violation.
    pub fn run_until_ms(&mut self, ms: u64) {
        self.run_until(START_TIME + Duration::from_millis(ms));
    }

    /// Runs until a condition holds, and returns the milliseconds that this took.
    ///
    /// # Panics
    ///
    /// If it does not hold in time, or if a promise or an invariant is broken meanwhile.
    pub fn time_until(&mut self, condition: impl Fn(&mut Self) -> bool) -> u64 {
        let start = self.elapsed_ms();
        while !condition(self) {
            assert!(
                self.elapsed_ms() < start + MAX_WAIT_MS,
                "seed {}: the condition never holds",
                self.settings.seed
            );
            self.run_until_ms(self.elapsed_ms() + POLL_INTERVAL_MS);
            self.assert_kept();
        }
        self.elapsed_ms() - start
    }

    /// Returns the time `ms` milliseconds after the start.
    #[must_use]
    pub fn instant(&self, ms: u64) -> Nanos {
        START_TIME + Duration::from_millis(ms)
    }

    /// Returns the milliseconds since the start.
    #[must_use]
    pub fn elapsed_ms(&self) -> u64 {
        (self.now - START_TIME).as_millis() as u64
    }

    /// Returns the host that leads the current term, if any.
    #[must_use]
    pub fn leader(&self) -> Option<usize> {
        let term = self.zookeeper.term.term;
        self.hosts.iter().position(|host| {
            let leader = host
                .daemon
                .as_ref()
                .and_then(|daemon| daemon.member.leader());
            leader.is_some_and(|leader| leader.term() == term && !leader.is_campaigning())
        })
    }

    /// Returns true if the roster in ZooKeeper lists a host.
    #[must_use]
    pub fn is_in_roster(&self, host: usize) -> bool {
        let mut members = self.zookeeper.roster.members.iter();
        members.any(|member| member.node == self.hosts[host].id)
    }

    /// Returns the tokens a second that a host may now admit for a limit.
    #[must_use]
    pub fn rate(&self, number: usize, host: usize) -> f64 {
        let host = &self.hosts[host];
        let limit = &self.policies.of(host.policy()).limits[number];
        let effective = host
            .machine
            .kernel
            .grant(limit.id)
            .map(|grant| grant.effective(host.clock.at(self.now)));
        effective.map_or(0.0, |effective| {
            let rate = effective.rescaled_up(limit.scale, FINEST).rate.0;
            rate as f64 / f64::from(1_u32 << FINEST.fraction_bits)
        })
    }

    /// Cuts off these places from all others until a moment.
    pub fn isolate(&mut self, places: &[usize], until_ms: u64) {
        let until = self.instant(until_ms);
        let places: BTreeSet<usize> = places.iter().copied().collect();
        self.network.cut(places, true, true, until);
    }

    /// Returns the tokens that all hosts have admitted for a limit.
    #[must_use]
    pub fn admitted(&self, number: usize) -> u64 {
        let counters = self.hosts.iter().map(|host| host.counters[number]);
        counters.map(|counters| counters.admitted).sum()
    }

    /// Asserts that the run has no violation.
    ///
    /// # Panics
    ///
    /// If a promise or an invariant was broken.
    pub fn assert_kept(&self) {
        if let Some(violation) = &self.oracle.violation {
            panic!(
                "{violation}\n{}",
                self.log.iter().cloned().collect::<Vec<_>>().join("\n")
            );
        }
    }
}
