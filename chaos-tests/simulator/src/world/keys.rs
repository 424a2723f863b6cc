//! Keyed limits: sources, their treatment on hosts, and the oracle for single keys.
//!
//! Keyed limits are optional in a run and follow the leased ones. Policies change their units, but not their
//! budgets. The unleased share of a key is a separate bucket here, not a slot of the kernel's table.

use weir_coord_core::{follower::Grant, host::Host as _};
use weir_model::{
    Amount, HeavyKey, Nanos, UnitsPerSecond,
    message::{LimitReport, Report},
    policy::Promise,
};

use super::World;
use crate::{host::Host, limits::Policies, oracle::Bucket, settings::STEP, source::Source};

/// Ticks between two reports of heavy keys by a host.
const HEAVY_KEY_REPORT_TICKS: u64 = 5;

impl Host {
    /// Returns whether a key has a grant of its own that decides on its packets. For an elastic key that
    /// starts with the first grant.
    #[must_use]
    pub fn is_hot(&self, policies: &Policies, source: &Source) -> bool {
        let limit = source.limit_of(policies, self.policy());
        let id = source.key.id;
        let grant = self.machine.kernel.grant(id);
        let is_granted = grant.is_some_and(|grant| grant.floor != Amount::ZERO);
        let is_judged = is_granted || limit.promise == Promise::Strict;
        self.machine.keys.hot.contains_key(&id) && is_judged
    }

    /// Returns the admitted tokens of a key. A strict key uses its hot bucket first, then its unleased share.
    fn admit_key(
        &mut self,
        policies: &Policies,
        source: &Source,
        offered: u64,
        local: Nanos,
    ) -> u64 {
        let limit = source.limit_of(policies, self.policy());
        let id = source.key.id;
        let bits = limit.scale.fraction_bits;
        if self.machine.is_closed(limit, local) {
            return 0;
        }
        let mut admitted = 0;
        if self.is_hot(policies, source) {
            admitted = self.machine.kernel.admit(id, offered, bits, local);
            let counters = self.machine.keys.counters.entry(id).or_default();
            counters.offered += offered;
            counters.admitted += admitted;
            if limit.promise == Promise::Elastic {
                return admitted;
            }
        }
        // Otherwise another member may have this host's slot.
        if limit.promise == Promise::Strict && !self.machine.has_unleased_share() {
            return admitted;
        }
        let cold = limit.key_amount().expect("the limit has keys");
        let grant = Grant::floor(id, cold);
        if self.machine.keys.cold.grant(id) != Some(grant) {
            self.machine.keys.cold.change_key(grant, local);
        }
        admitted
            + self
                .machine
                .keys
                .cold
                .admit(id, offered - admitted, bits, local)
    }

    /// Adds key demand to a report.
    pub fn report_keys(
        &mut self,
        report: &mut Report,
        policies: &Policies,
        sources: &[Source],
        tick: u64,
        members: u64,
    ) {
        for (id, counters) in &self.machine.keys.counters {
            let grant = self.machine.kernel.grant(*id);
            report.limits.push(LimitReport {
                limit: *id,
                offered: counters.offered,
                admitted: counters.admitted,
                dropped: counters.offered - counters.admitted,
                held: grant.map_or(Amount::ZERO, |grant| grant.effective(report.timestamp.at)),
                expires: grant.map_or(Nanos::ZERO, |grant| grant.expires),
                usual: 0,
            });
        }
        let (last, term) = self.machine.keys.reported_at;
        let elapsed = tick.saturating_sub(last).max(1);
        if elapsed < HEAVY_KEY_REPORT_TICKS && term == report.seen.term {
            return;
        }
        self.machine.keys.reported_at = (tick, report.seen.term);
        for source in sources {
            let limit = source.limit_of(policies, self.policy());
            let id = source.key.id;
            let (offered, _) = self.machine.keys.offered.entry(id).or_default();
            let per_second = std::mem::take(offered) * 10 / elapsed;
            let rate = UnitsPerSecond(per_second << limit.scale.fraction_bits);
            let is_heavy = rate.0 > limit.budget.rate.0 / (4 * members);
            if is_heavy || self.machine.keys.hot.contains_key(&id) {
                report.heavy.push(HeavyKey {
                    limit: limit.id,
                    key: source.key.key,
                    offered: rate,
                });
            }
        }
    }
}

impl World {
    /// Sends the traffic of all sources to every powered host.
    pub(crate) fn offer_keys(&mut self, tick: u64) {
        let hosts = self.hosts.len();
        for source in &mut self.sources {
            for (index, host) in self.hosts.iter_mut().enumerate() {
                if !host.is_powered {
                    continue;
                }
                let local = host.clock.at(self.now);
                let demand = source.demand_at(index, hosts, tick) * STEP.as_secs_f64();
                let (counted, fraction) =
                    host.machine.keys.offered.entry(source.key.id).or_default();
                *fraction += demand;
                let offered = *fraction as u64;
                *fraction -= offered as f64;
                *counted += offered;
                let admitted = host.admit_key(&self.policies, source, offered, local);
                source.bucket.arrived += admitted as f64;
                source.admitted += admitted;
            }
        }
    }

    /// Checks guarantee 1 for each key at its receiver. For an elastic key it starts when every host uses the
    /// key's grant.
    pub(crate) fn check_keys(&mut self) {
        let hosts = self.hosts.len();
        let mut found = None;
        for source in &mut self.sources {
            let mut powered = self.hosts.iter().filter(|host| host.is_powered);
            let is_promised = source.limit.promise == Promise::Strict
                || powered.all(|host| host.is_hot(&self.policies, source));
            let (rate, burst) = source.promised(hosts);
            if !is_promised {
                source.bucket = Bucket::default();
            } else if let Err(excess) = source.bucket.end_step(rate, burst) {
                found = Some(format!(
                    "{} {}: {excess}",
                    source.limit.name, source.key.key
                ));
            }
        }
        if let Some(details) = found {
            self.oracle
                .report_violation("guarantee 1, of a key", details);
        }
    }

    /// Returns whether all powered hosts use the source's own grant.
    #[must_use]
    pub fn is_merged(&self, source: usize) -> bool {
        let mut powered = self.hosts.iter().filter(|host| host.is_powered);
        powered.all(|host| host.is_hot(&self.policies, &self.sources[source]))
    }
}
