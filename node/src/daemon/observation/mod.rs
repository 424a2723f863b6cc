//! Sampled packets, from which the host finds the heaviest sources of each limit and the latest drops.
//!
//! Nothing here decides about a packet, but the excesses of keys lead to bans. Lost samples only make the statistics
//! less accurate, and are counted.

mod drops;
mod excesses;
mod heavy_keys;
mod networks;
mod sampling;
mod space_saving;
mod top_sources;

use std::{fmt::Display, net::IpAddr, time::Duration};

use tracing::error;
use weir_abi::{Reason, Totals};
use weir_loader::{Dataplane, DataplaneError, Sample};
use weir_model::{
    HeavyKey, HotKey, Limit, LimitId, Nanos, Policy, Term, UnitsPerSecond,
    policy::{Key, KeyAddress},
    prefix::Prefix,
};

pub(super) use self::drops::DroppedPacket;
pub(super) use self::excesses::{Action, Excess, ExcessDetector};
use self::{
    drops::Drops,
    excesses::SampledPacket,
    heavy_keys::HeavyKeyDetector,
    networks::{Breakdown, TopNetworks},
    sampling::{MAX_SAMPLES, Sampling},
    top_sources::{TopSources, Traffic, WeightedSample},
};

/// The results of sampling.
#[derive(Debug)]
pub(super) struct Observation {
    began: Nanos,
    sampling: Sampling,
    heaviest: TopSources,
    networks: TopNetworks,
    heavy: HeavyKeyDetector,
    drops: Drops,
    excesses: ExcessDetector,
    sampling_failures: FirstFailureLog,
    maintenance_failures: FirstFailureLog,
}

/// A source with its rates in tokens per second, computed from [`Traffic`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Rates {
    pub(super) source: Prefix,
    pub(super) offered: f64,
    pub(super) dropped: f64,
    pub(super) error: f64,
}

/// Returns the prefix by which a limit's sources are told apart: that of its keys, or a single address.
pub(super) fn prefix_of(limit: &Limit, source: IpAddr) -> Prefix {
    let key = limit.per.filter(|key| key.address.is_source());
    masked(key.unwrap_or_default(), source)
}

/// Returns the prefix under which a limit counts a packet: its key, or else a single source.
pub(super) fn key_of(limit: &Limit, source: IpAddr, destination: IpAddr) -> Prefix {
    let key = limit.per.unwrap_or_default();
    match key.address {
        KeyAddress::Source => masked(key, source),
        KeyAddress::Destination => masked(key, destination),
    }
}

/// Returns the prefix of an address under a key.
pub(super) fn masked(key: Key, address: IpAddr) -> Prefix {
    Prefix::containing(address, key.length_for(address))
        .expect("a key is no longer than an address")
}

impl Observation {
    /// Creates an empty set at `now`, on the kernel's clock.
    pub(super) fn new(now: Nanos) -> Self {
        Self {
            began: now,
            sampling: Sampling::default(),
            heaviest: TopSources::new(now),
            networks: TopNetworks::new(now),
            heavy: HeavyKeyDetector::new(now),
            drops: Drops::default(),
            excesses: ExcessDetector::default(),
            sampling_failures: FirstFailureLog::new("could not sample packets"),
            maintenance_failures: FirstFailureLog::new(
                "could not clean up old buckets; will retry",
            ),
        }
    }

    /// Adapts the sampling rate, processes the samples since the last tick, and returns them.
    pub(super) fn tick(
        &mut self,
        dataplane: &mut Dataplane,
        policy: Option<&Policy>,
        now: Nanos,
    ) -> Vec<Sample> {
        // A flood begins with every packet sampled. That must not last until those samples are processed.
        let adapted = self.adapt(dataplane);
        self.sampling_failures.note(adapted);
        let tidied = dataplane.run_maintenance();
        self.maintenance_failures.note(tidied);
        self.heaviest.rotate_windows(now);
        self.networks.rotate_windows(now);
        self.heavy.rotate_windows(now);
        let samples = dataplane.samples(MAX_SAMPLES);
        for sample in &samples {
            self.observe(sample, policy);
        }
        samples
    }

    fn adapt(&mut self, dataplane: &mut Dataplane) -> Result<(), DataplaneError> {
        let next = self.sampling.next(packets_of_limits(&dataplane.totals()?));
        if next.one_in() != self.sampling.one_in() {
            dataplane.set_sampling(next.one_in());
        }
        self.sampling = next;
        Ok(())
    }

    /// Stops sampling: without a reader, samples would fill the ring buffer and be counted as lost.
    pub(super) fn stop(&mut self, dataplane: &mut Dataplane) {
        dataplane.set_sampling(0);
        self.sampling = Sampling::default();
    }

    /// Handles a change of the active policy.
    pub(super) fn set_policy(&mut self, policy: &Policy) {
        self.heaviest.retain(|id, revision| {
            let limit = policy.limit(id);
            limit.is_some_and(|limit| limit.revision == revision)
        });
        self.networks.set_policy(policy);
        self.heavy.set_policy(policy);
    }

    /// Returns the keys for this tick's report to the leader of this term, if it should have a list: see
    /// [`HeavyKeyDetector::list`].
    pub(super) fn heavy_keys(
        &mut self,
        leader: Term,
        policy: &Policy,
        hot: &[HotKey],
        offered: impl Fn(LimitId) -> UnitsPerSecond,
        now: Nanos,
    ) -> Vec<HeavyKey> {
        if self.heavy.is_due(leader) {
            self.heavy.list(policy, hot, offered, now)
        } else {
            Vec::new()
        }
    }

    fn observe(&mut self, sample: &Sample, policy: Option<&Policy>) {
        let Some(policy) = policy else {
            return;
        };
        let limit = |id| policy.limit(id);
        // No limit has counted a banned packet.
        let is_banned = sample.reason == Reason::BannedByLimit;
        let is_dropped = !sample.reason.passes() && !is_banned;
        if (is_dropped || !sample.would_drop.is_empty())
            && let Some(limit) = limit(sample.limit)
        {
            self.drops.observe(sample, limit);
        }
        for limit in sample.limits.iter().filter_map(|id| limit(*id)) {
            let bytes = u64::from(sample.bytes);
            let tokens = limit
                .cost
                .of_frames(sample.packets.into(), bytes, limit.overhead_bytes);
            let offered = tokens * u64::from(sample.weight);
            let packet = WeightedSample {
                at: sample.at,
                limit: limit.id,
                revision: limit.revision,
                source: key_of(limit, sample.source, sample.destination),
                offered,
                dropped: if (is_dropped && sample.limit == limit.id)
                    || sample.would_drop.contains(&limit.id)
                {
                    offered
                } else {
                    0
                },
            };
            let sampled = SampledPacket {
                at: sample.at,
                key: packet.source,
                tokens,
                weight: sample.weight,
            };
            self.excesses.observe(sampled, limit);
            if !is_banned {
                self.heaviest.observe(packet);
                self.networks.observe(packet);
                self.heavy.observe(packet, limit, policy);
            }
        }
    }

    /// Returns the keys that are watched for `ban_for`.
    pub(super) const fn excesses_mut(&mut self) -> &mut ExcessDetector {
        &mut self.excesses
    }

    /// Returns the sampling rate: about one packet in this many; 0 if none.
    pub(super) const fn one_in(&self) -> u32 {
        self.sampling.one_in()
    }

    /// Returns up to `most` of the limit's heaviest sources.
    pub(super) fn top(&self, limit: LimitId, most: usize, now: Nanos) -> Vec<Rates> {
        let span = self.span(limit, now);
        let top = self.heaviest.top(limit, most);
        top.into_iter().map(|one| rates(one, span)).collect()
    }

    /// Returns the limit's traffic beside its `most` heaviest sources.
    pub(super) fn breakdown(&self, limit: LimitId, most: usize) -> Breakdown {
        self.networks.breakdown(&self.heaviest, limit, most)
    }

    /// Returns the rates of one source; `None` if the limit's sources are not counted.
    pub(super) fn of(&self, limit: &Limit, source: IpAddr, now: Nanos) -> Option<Rates> {
        if limit.is_per_destination() {
            return None;
        }
        let span = self.span(limit.id, now);
        let known = self.heaviest.of(limit.id, prefix_of(limit, source));
        known.map(|known| rates(known, span))
    }

    /// Returns the time over which the packets behind the rates were sampled.
    pub(super) fn span(&self, limit: LimitId, now: Nanos) -> Duration {
        self.heaviest.span(limit, now)
    }

    /// Returns true if the limit has traffic but is not counted, because [`top_sources::MAX_COUNTED_LIMITS`] others
    /// have more.
    pub(super) fn is_left_out(&self, limit: LimitId) -> bool {
        self.heaviest.is_left_out(limit)
    }

    /// Returns the latest drops, latest first.
    pub(super) fn drops(&self) -> impl Iterator<Item = &DroppedPacket> {
        self.drops.latest()
    }

    /// Returns the time since which all sampled drops were kept.
    pub(super) fn drops_since(&self) -> Nanos {
        self.drops.since().unwrap_or(self.began)
    }
}

/// Converts the traffic of this time to rates.
pub(super) fn rates(traffic: Traffic, span: Duration) -> Rates {
    let per_second = |tokens: u64| tokens as f64 / span.as_secs_f64();
    Rates {
        source: traffic.source,
        offered: per_second(traffic.offered),
        dropped: per_second(traffic.dropped),
        error: per_second(traffic.error),
    }
}

/// Returns the number of packets that can be sampled: those to which limits applied, or that one has banned.
fn packets_of_limits(totals: &Totals) -> u64 {
    let reasons = Reason::ALL
        .into_iter()
        .filter(|reason| reason.is_of_limits() || *reason == Reason::BannedByLimit);
    reasons
        .map(|reason| totals.by_reason[reason as usize].packets)
        .sum()
}

/// The result of an operation in every tick. Only the first of several failures in a row is logged.
#[derive(Debug)]
pub(super) struct FirstFailureLog {
    what: &'static str,
    fails: bool,
}

impl FirstFailureLog {
    /// `what` is the message for a failure.
    pub(super) const fn new(what: &'static str) -> Self {
        Self { what, fails: false }
    }

    /// Records a result.
    pub(super) fn note<T, E: Display>(&mut self, outcome: Result<T, E>) -> Option<T> {
        match outcome {
            Ok(value) => {
                self.fails = false;
                Some(value)
            }
            Err(error) => {
                if !std::mem::replace(&mut self.fails, true) {
                    error!(%error, "{}", self.what);
                }
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DOCUMENT: &str = r#"
        version = 1
        [[limit]]
        name = "clients"
        per = { source_v4 = 24, source_v6 = 48 }
        promise = "local"
        rate = "10 packets/s"
        [[limit]]
        name = "all"
        promise = "local"
        overhead = 24
        rate = "1 Gbit/s"
    "#;

    fn sample(policy: &Policy, source: &str, reason: Reason, weight: u32) -> Sample {
        Sample {
            at: Nanos(5),
            source: source.parse().unwrap(),
            destination: "192.0.2.53".parse().unwrap(),
            protocol: 17,
            port: 53,
            bytes: 76,
            packets: 1,
            would_drop: Vec::new(),
            weight,
            reason,
            limit: LimitId::of("clients"),
            over: 2_000_000,
            is_hot: false,
            limits: policy.limits.iter().map(|limit| limit.id).collect(),
        }
    }

    #[test]
    fn a_sample_counts_for_all_limits_that_applied() {
        let policy = weir_language::parse(DOCUMENT).unwrap();
        let mut seen = Observation::new(Nanos::ZERO);
        seen.observe(
            &sample(&policy, "198.18.7.1", Reason::OverLimit, 8),
            Some(&policy),
        );
        seen.observe(
            &sample(&policy, "198.18.7.2", Reason::Admitted, 2),
            Some(&policy),
        );
        let now = Nanos(1_000_000_005);
        let clients = seen.top(LimitId::of("clients"), 5, now);
        assert_eq!(clients.len(), 1, "one key");
        assert_eq!(clients[0].source.to_string(), "198.18.7.0/24");
        assert_eq!((clients[0].offered, clients[0].dropped), (10.0, 8.0));
        let all = seen.top(LimitId::of("all"), 5, now);
        let found: Vec<_> = all
            .iter()
            .map(|one| (one.source.to_string(), one.offered, one.dropped))
            .collect();
        assert_eq!(
            found,
            [
                ("198.18.7.1/32".to_owned(), 6_400.0, 0.0),
                ("198.18.7.2/32".to_owned(), 1_600.0, 0.0),
            ],
            "bits on the wire; another limit dropped them"
        );
    }

    #[test]
    fn a_limit_by_destination_counts_destinations() {
        let by_destination = DOCUMENT.replace("source_v", "destination_v");
        let policy = weir_language::parse(&by_destination).unwrap();
        let mut seen = Observation::new(Nanos::ZERO);
        for source in ["198.18.7.1", "198.19.7.1"] {
            seen.observe(
                &sample(&policy, source, Reason::OverLimit, 4),
                Some(&policy),
            );
        }
        let now = Nanos(1_000_000_005);
        let top = seen.top(LimitId::of("clients"), 5, now);
        let top = Vec::from_iter(top.iter().map(|one| (one.source.to_string(), one.offered)));
        assert_eq!(top, [("192.0.2.0/24".to_owned(), 8.0)]);
        let as_source = "192.0.2.53".parse().unwrap();
        assert!(seen.of(&policy.limits[0], as_source, now).is_none());
    }

    #[test]
    fn the_latest_drops_are_kept() {
        let policy = weir_language::parse(DOCUMENT).unwrap();
        let mut seen = Observation::new(Nanos::ZERO);
        for number in 0..=drops::MAX_DROPS as u32 {
            let since = if number < 4_096 {
                Nanos::ZERO
            } else {
                Nanos(5)
            };
            assert_eq!(seen.drops_since(), since);
            let dropped = sample(&policy, "198.18.7.1", Reason::OverLimit, number);
            seen.observe(&dropped, Some(&policy));
        }
        seen.observe(
            &sample(&policy, "198.18.7.2", Reason::Admitted, 1),
            Some(&policy),
        );
        assert_eq!(seen.drops().count(), drops::MAX_DROPS);
        let latest = seen.drops().next().unwrap();
        assert_eq!(latest.weight, drops::MAX_DROPS as u32);
        let limit = policy.limit(latest.limit).unwrap();
        assert_eq!(latest.over.wait_ms(0), Some(2.0));
        assert!((latest.over.tokens(limit) - 0.02).abs() < 1e-9);
    }

    #[test]
    fn a_limit_in_shadow_mode_shows_what_it_would_drop() {
        let policy = weir_language::parse(DOCUMENT).unwrap();
        let mut seen = Observation::new(Nanos::ZERO);
        let merged = Sample {
            packets: 3,
            would_drop: vec![LimitId::of("clients")],
            ..sample(&policy, "198.18.7.1", Reason::Admitted, 4)
        };
        seen.observe(&merged, Some(&policy));
        let dropped = |name| seen.top(LimitId::of(name), 1, Nanos(1_000_000_005))[0].dropped;
        assert_eq!((dropped("clients"), dropped("all")), (12.0, 0.0));
        let latest = seen.drops().next().unwrap();
        assert_eq!(
            (latest.reason_name(), latest.over.wait_ms(0)),
            ("would_drop", Some(2.0))
        );
    }

    #[test]
    fn samples_without_a_policy_are_ignored() {
        let policy = weir_language::parse(DOCUMENT).unwrap();
        let mut seen = Observation::new(Nanos::ZERO);
        seen.observe(&sample(&policy, "198.18.7.1", Reason::OverLimit, 1), None);
        assert_eq!(seen.drops().count(), 0);
    }
}
