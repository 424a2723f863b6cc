//! The counts of experiments, and their checked conversions.

use weir_experiment::{GROUPS, MAX_ARMS, Tally, TallyKey, histogram::BINS, tally::COUNTERS};

use crate::error::{WireError, required};

/// Code generated from `weir/tallies/v1/tallies.proto`.
#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic)]
pub mod v1 {
    tonic::include_proto!("weir.tallies.v1");
}

impl v1::TallyReport {
    /// Creates a report.
    #[must_use]
    pub fn new(key: TallyKey, tally: &Tally) -> Self {
        Self {
            experiment: key.experiment,
            stage: key.stage,
            tally: Some(tally.into()),
        }
    }

    /// Returns the content of a report.
    ///
    /// # Errors
    ///
    /// If its tally is missing or malformed.
    pub fn checked(self) -> Result<(TallyKey, Tally), WireError> {
        let key = TallyKey {
            experiment: self.experiment,
            stage: self.stage,
        };
        Ok((key, required("tally", self.tally)?.try_into()?))
    }
}

impl From<&Tally> for v1::Tally {
    fn from(tally: &Tally) -> Self {
        let (counters, latencies, units) = tally.parts();
        let bins = (0..).zip(latencies).filter(|(_, count)| **count > 0);
        Self {
            counters: counters.to_vec(),
            bin_steps: steps(bins.clone().map(|(position, _)| position)),
            bin_counts: bins.map(|(_, count)| *count).collect(),
            unit_steps: steps(units),
        }
    }
}

impl TryFrom<v1::Tally> for Tally {
    type Error = WireError;

    fn try_from(tally: v1::Tally) -> Result<Self, WireError> {
        from_wire(tally).ok_or(WireError::Inconsistent { field: "tally" })
    }
}

fn from_wire(tally: v1::Tally) -> Option<Tally> {
    (tally.bin_steps.len() == tally.bin_counts.len()).then_some(())?;
    let mut latencies = Vec::new();
    if !tally.bin_steps.is_empty() {
        let groups = (tally.counters.len() / COUNTERS).min(MAX_ARMS * GROUPS);
        latencies.resize(groups * BINS, 0);
    }
    for (position, count) in sums(tally.bin_steps).zip(tally.bin_counts) {
        *latencies.get_mut(usize::try_from(position).ok()?)? = count;
    }
    Tally::from_parts(tally.counters, latencies, sums(tally.unit_steps).collect())
}

/// Returns the differences between ascending numbers, which take fewer bytes than the numbers.
fn steps(numbers: impl Iterator<Item = u64>) -> Vec<u64> {
    let step = |last: &mut u64, number| Some(number - std::mem::replace(last, number));
    numbers.scan(0, step).collect()
}

/// Reverses [`steps`].
fn sums(steps: Vec<u64>) -> impl Iterator<Item = u64> {
    steps.into_iter().scan(0_u64, |sum, step| {
        *sum = sum.saturating_add(step);
        Some(*sum)
    })
}
