//! The counts of an experiment. Those of all hosts and times add up, in bounded memory.

use alloc::{vec, vec::Vec};
use core::time::Duration;

use weir_model::experiment::{GROUPS, MAX_ARMS};

pub use crate::sample::MAX_SAMPLED_UNITS;
use crate::{
    sample::Sample,
    statistics::histogram::{BINS, bin_of},
};

/// Number of kinds of [`Counter`].
pub const COUNTERS: usize = Counter::Reconnects as usize + 1;

/// The experiment and the stage that a tally belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TallyKey {
    /// The identity of the experiment. A later one of the same name has another.
    pub experiment: u64,
    /// The stage that the host enforced while it counted. Counts of different stages are never added.
    pub stage: u32,
}

/// A number that is counted for each group. The order is stored and sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counter {
    /// All requests.
    Requests,
    /// Requests that ended with a 5xx response, a reset or a timeout.
    Errors,
    /// Requests that a limit refused.
    Throttled,
    /// Requests that took longer than `slow`.
    Slow,
    /// Requests that were answered, and are none of the three above.
    Good,
    /// Requests that repeated a refused or failed one.
    Retries,
    /// All packets.
    Packets,
    /// Packets that a limit dropped.
    Dropped,
    /// All SYNs.
    Syns,
    /// SYNs that repeated one of their source.
    Reconnects,
}

/// The result of one request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// See [`Counter::Errors`].
    pub is_error: bool,
    /// See [`Counter::Throttled`].
    pub is_throttled: bool,
    /// See [`Counter::Slow`].
    pub is_slow: bool,
    /// See [`Counter::Good`].
    pub is_good: bool,
    /// See [`Counter::Retries`].
    pub is_retry: bool,
    /// The time until the response; `None` if it was refused or is unknown.
    pub latency: Option<Duration>,
}

/// Counts for each group of each arm, and a sample of the units.
///
/// Methods that take an arm or a group panic if it does not exist. Sums saturate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tally {
    /// By arm, group and counter.
    counters: Vec<u64>,
    /// By arm, group and bin; empty before the first latency.
    latencies: Vec<u64>,
    units: Sample,
}

impl Tally {
    /// Creates an empty tally.
    #[must_use]
    pub fn new(arms: usize) -> Self {
        assert!(arms <= MAX_ARMS, "{arms} arms");
        Self {
            counters: vec![0; arms * GROUPS * COUNTERS],
            latencies: Vec::new(),
            units: Sample::default(),
        }
    }

    /// Returns the number of arms.
    #[must_use]
    pub fn arms(&self) -> usize {
        self.counters.len() / (GROUPS * COUNTERS)
    }

    /// Returns true if nothing was counted.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.units.is_empty() && self.counters.iter().all(|&count| count == 0)
    }

    /// Adds to one counter.
    #[inline]
    pub fn add(&mut self, arm: usize, group: usize, counter: Counter, count: u64) {
        let sum = &mut self.counters[cell(arm, group) * COUNTERS + counter as usize];
        *sum = sum.saturating_add(count);
    }

    /// Counts one request.
    pub fn count(&mut self, arm: usize, group: usize, outcome: Outcome) {
        let counters = &mut self.counters.as_chunks_mut::<COUNTERS>().0[cell(arm, group)];
        for (counter, applies) in [
            (Counter::Requests, true),
            (Counter::Errors, outcome.is_error),
            (Counter::Throttled, outcome.is_throttled),
            (Counter::Slow, outcome.is_slow),
            (Counter::Good, outcome.is_good),
            (Counter::Retries, outcome.is_retry),
        ] {
            if applies {
                counters[counter as usize] = counters[counter as usize].saturating_add(1);
            }
        }
        if let Some(latency) = outcome.latency {
            let sum = &mut self.latencies_mut()[cell(arm, group) * BINS + bin_of(latency)];
            *sum = sum.saturating_add(1);
        }
    }

    /// Notes that a unit was seen. Its hash must be the same on all hosts, and its upper bits must not
    /// depend on its arm. A host may leave out units with large hashes, but in all arms alike.
    pub fn sample(&mut self, arm: usize, unit_hash: u64) {
        assert!(arm < self.arms(), "arm {arm}");
        self.units.insert(arm, unit_hash);
    }

    /// Adds another tally. One with another number of arms is ignored.
    pub fn merge(&mut self, other: &Self) {
        if other.arms() != self.arms() {
            return;
        }
        add_each(&mut self.counters, &other.counters);
        if !other.latencies.is_empty() {
            add_each(self.latencies_mut(), &other.latencies);
        }
        self.units.merge(&other.units);
    }

    /// Returns one counter of each group of an arm.
    #[must_use]
    pub fn groups(&self, arm: usize, counter: Counter) -> [u64; GROUPS] {
        let (groups, _) = self.counters.as_chunks::<COUNTERS>();
        let groups = &groups[arm * GROUPS..][..GROUPS];
        core::array::from_fn(|group| groups[group][counter as usize])
    }

    /// Returns the sum of one counter over an arm.
    #[must_use]
    pub fn total(&self, arm: usize, counter: Counter) -> u64 {
        (self.groups(arm, counter).into_iter()).fold(0, u64::saturating_add)
    }

    /// Returns the latency bins of each group of an arm; none before the first latency.
    pub(crate) fn histograms(&self, arm: usize) -> &[[u64; BINS]] {
        let (groups, _) = self.latencies.as_chunks();
        groups
            .get(arm * GROUPS..(arm + 1) * GROUPS)
            .unwrap_or_default()
    }

    /// Returns a copy without the latencies and the sample, which take most of the memory.
    pub(crate) fn counters(&self) -> Self {
        Self {
            counters: self.counters.clone(),
            ..Self::new(0)
        }
    }

    /// Returns the counters that were added since an earlier copy.
    pub(crate) fn since(&self, earlier: &Self) -> Self {
        let pairs = self.counters.iter().zip(&earlier.counters);
        Self {
            counters: pairs
                .map(|(now, earlier)| now.saturating_sub(*earlier))
                .collect(),
            ..Self::new(0)
        }
    }

    /// Returns the number of sampled units in each arm.
    #[must_use]
    pub fn sampled_units(&self) -> Vec<u64> {
        self.units.sizes()[..self.arms()].to_vec()
    }

    /// Returns the number of units in all arms, which beyond the sample's bound is estimated from its largest hash.
    #[must_use]
    pub fn estimated_units(&self) -> f64 {
        self.units.estimated_units()
    }

    /// Returns the numbers that [`Self::from_parts`] takes: counters, latencies and ascending units.
    pub fn parts(&self) -> (&[u64], &[u64], impl Iterator<Item = u64>) {
        (&self.counters, &self.latencies, self.units.entries())
    }

    /// Returns the tally of these numbers; `None` if they do not fit together.
    #[must_use]
    pub fn from_parts(counters: Vec<u64>, latencies: Vec<u64>, units: Vec<u64>) -> Option<Self> {
        let arms = counters.len() / (GROUPS * COUNTERS);
        let units = Sample::from_entries(&units, arms)?;
        let is_valid = arms <= MAX_ARMS
            && counters.len() == arms * GROUPS * COUNTERS
            && [0, arms * GROUPS * BINS].contains(&latencies.len());
        is_valid.then_some(Self {
            counters,
            latencies,
            units,
        })
    }

    fn latencies_mut(&mut self) -> &mut [u64] {
        if self.latencies.is_empty() {
            self.latencies = vec![0; self.arms() * GROUPS * BINS];
        }
        &mut self.latencies
    }
}

#[inline]
fn cell(arm: usize, group: usize) -> usize {
    assert!(group < GROUPS, "group {group}");
    arm * GROUPS + group
}

fn add_each(sums: &mut [u64], counts: &[u64]) {
    for (sum, count) in sums.iter_mut().zip(counts) {
        *sum = sum.saturating_add(*count);
    }
}
