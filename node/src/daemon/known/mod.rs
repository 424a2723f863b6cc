//! Connects the [history of known sources](weir_known) to the kernel's samples, counters and table, and to the disk.

mod file;
mod metrics;

use std::{net::IpAddr, path::Path};

use weir_abi::Reason;
use weir_known::{KnownSources, LimitTraffic, MAX_REPORTS, PreferringLimit};
use weir_loader::{Dataplane, DataplaneError, LimitCount, Sample};
use weir_model::{
    Limit, LimitId, Nanos, Policy,
    policy::{Key, Promise},
};
use weir_proto::admin::v1;

pub(super) use self::metrics::KnownMetrics;
use self::{file::HistoryFile, metrics::LimitState};
use super::observation::{FirstFailureLog, masked};

/// The known sources of this host.
pub(super) struct Known {
    sources: KnownSources,
    /// The limits of the active policy that prefer known sources.
    limits: Vec<LimitId>,
    /// False until a policy has such a limit. Until then the history takes neither memory nor time.
    is_in_use: bool,
    file: HistoryFile,
    reading_failures: FirstFailureLog,
}

impl Known {
    /// Returns an empty history, which is saved in `directory`.
    pub(super) fn new(dataplane: Option<&Dataplane>, directory: &Path, now: Nanos) -> Self {
        Self {
            sources: KnownSources::new(dataplane.map_or(0, Dataplane::known_capacity)),
            limits: Vec::new(),
            is_in_use: false,
            file: HistoryFile::new(directory, now),
            reading_failures: FirstFailureLog::new(
                "could not read the counters of limits with `prefer`",
            ),
        }
    }

    /// Handles a change of the active policy. The first one with `prefer` restores the saved history.
    pub(super) fn set_policy(&mut self, policy: &Policy, dataplane: &Dataplane, now: Nanos) {
        let preferring = policy.limits.iter().filter(|limit| limit.prefers_known);
        let limits = Vec::from_iter(preferring.map(|limit| PreferringLimit {
            id: limit.id,
            seed: dataplane.known_seed(limit.id),
            cost: limit.cost,
        }));
        if limits.is_empty() && !self.is_in_use {
            return;
        }
        if limits.iter().any(|limit| !self.limits.contains(&limit.id)) {
            self.file.save_soon(now);
        }
        self.limits = limits.iter().map(|limit| limit.id).collect();
        let table = dataplane.known_table();
        self.sources.set_limits(&limits, table, now);
        if !std::mem::replace(&mut self.is_in_use, true) {
            self.file.restore(&mut self.sources, table, now);
        }
    }

    /// Learns from the samples and candidates of a tick, and updates the allowances.
    pub(super) fn tick(&mut self, samples: &[Sample], policy: &Policy, dataplane: &mut Dataplane) {
        if self.is_in_use {
            self.observe(samples, policy);
            for (limit, source) in dataplane.candidates(MAX_REPORTS) {
                self.sources.report(limit, source);
            }
            // The counters are newer than the samples, so they reveal a flood that is among those.
            let now = weir_loader::now();
            let traffic = self.read_traffic(policy, dataplane, now);
            let traffic = self.reading_failures.note(traffic).unwrap_or_default();
            self.sources.tick(&traffic, dataplane.known_table(), now);
        }
        let sources = (!self.limits.is_empty()).then_some(&mut self.sources);
        self.file.step(sources, weir_loader::now());
    }

    fn observe(&mut self, samples: &[Sample], policy: &Policy) {
        for sample in samples.iter().filter(|one| one.reason == Reason::Admitted) {
            let limits = sample.limits.iter().filter_map(|id| policy.limit(*id));
            for limit in limits.filter(|limit| limit.prefers_known) {
                let bytes = u64::from(sample.bytes);
                let tokens =
                    limit
                        .cost
                        .of_frames(sample.packets.into(), bytes, limit.overhead_bytes);
                self.sources
                    .observe(limit.id, sample.source, tokens * u64::from(sample.weight));
            }
        }
    }

    fn read_traffic(
        &self,
        policy: &Policy,
        dataplane: &Dataplane,
        now: Nanos,
    ) -> Result<Vec<LimitTraffic>, DataplaneError> {
        let counts = dataplane.count_all(&self.limits)?.into_iter().flatten();
        counts
            .filter_map(|count| Some((policy.limit(count.limit)?, count)))
            .map(|(limit, count)| Ok(traffic_of(&count, share_of(limit, dataplane, now)?)))
            .collect()
    }

    /// Saves the history for the next start, and waits for the disk.
    pub(super) fn stop(&mut self) {
        if !self.limits.is_empty() {
            self.file.save_now(&mut self.sources);
        }
    }

    /// Returns the history.
    pub(super) const fn sources(&self) -> &KnownSources {
        &self.sources
    }

    /// Returns the standing of a source with a limit; `None` unless the limit prefers known sources here.
    pub(super) fn explain(
        &self,
        limit: LimitId,
        source: IpAddr,
        now: Nanos,
    ) -> Option<v1::KnownSource> {
        let state = self.sources.state_of(limit, source, now);
        self.limits.contains(&limit).then(|| v1::KnownSource {
            source: masked(Key::default(), source).to_string(),
            is_under_pressure: self.sources.is_under_pressure(limit),
            allowance: state.map(|state| state.allowance),
            age_ms: state.map_or(0, |state| state.age.as_millis() as u64),
            is_newcomer: state.is_some_and(|state| state.is_newcomer),
            is_suspended: state.is_some_and(|state| state.is_suspended),
        })
    }

    /// Returns the current values of the metrics.
    pub(super) fn metrics(&self) -> KnownMetrics {
        let limits = self.limits.iter().map(|&id| LimitState {
            id,
            counts: self.sources.counts(id),
            is_under_pressure: self.sources.is_under_pressure(id),
        });
        KnownMetrics {
            limits: limits.collect(),
            capacity: self.sources.capacity(),
        }
    }
}

/// Returns the tokens per second that this host may admit now.
fn share_of(limit: &Limit, dataplane: &Dataplane, now: Nanos) -> Result<f64, DataplaneError> {
    let amount = match dataplane.held(limit.id)? {
        _ if limit.promise == Promise::Local => limit.budget,
        Some(held) if now < held.expires => held.amount,
        Some(held) => held.floor,
        None => return Ok(0.0),
    };
    Ok(limit.scale.tokens_per_second(amount.rate))
}

const fn traffic_of(count: &LimitCount, share: f64) -> LimitTraffic {
    let counters = &count.counters;
    // Packets that pass in spite of the bucket may be a flood, which the history must not learn.
    let unchecked = counters.would_drop.tokens + counters.failed_open.tokens;
    LimitTraffic {
        id: count.limit,
        share,
        offered: count.offered_tokens(),
        admitted: count.admitted_tokens() - unchecked,
        refused: count.dropped_tokens() + unchecked,
        protected: counters.protected_tokens,
    }
}
