//! The counts of experiments, and their checked conversions.

use prost::Message as _;
use weir_experiment::{
    GROUPS, MAX_ARMS, Tally, TallyKey, statistics::histogram::BINS, tally::COUNTERS,
};

use crate::error::{WireError, required};

/// Code generated from `weir/tallies/v1`.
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

/// Encodes the state of a judge: its progress as JSON, its counts, and those of the warm-up.
#[must_use]
pub fn encode_counts(progress: String, tallies: [&Tally; 2]) -> Vec<u8> {
    let [tally, warm_up] = tallies.map(|tally| Some(tally.into()));
    v1::StoredCounts {
        progress,
        tally,
        warm_up,
    }
    .encode_to_vec()
}

/// Reverses [`encode_counts`]. Returns `None` for other bytes.
#[must_use]
pub fn decode_counts(bytes: &[u8]) -> Option<(String, [Tally; 2])> {
    let stored = v1::StoredCounts::decode(bytes).ok()?;
    Some((
        stored.progress,
        [from_wire(stored.tally?)?, from_wire(stored.warm_up?)?],
    ))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MAX_MESSAGE_BYTES;

    /// Returns a tally with a full sample, and a million requests in each bin.
    fn largest() -> Tally {
        let units = (0..1 << 16).map(|unit| (unit << 26) + unit % 4).collect();
        let groups = MAX_ARMS * GROUPS;
        Tally::from_parts(
            vec![1 << 40; groups * COUNTERS],
            vec![1_000_000; groups * BINS],
            units,
        )
        .unwrap()
    }

    #[test]
    fn the_largest_tally_fits_a_message_and_a_znode() {
        let key = TallyKey {
            experiment: 7,
            stage: 1,
        };
        let report = v1::TallyReport::new(key, &largest());
        assert!(report.encoded_len() < MAX_MESSAGE_BYTES);
        assert_eq!(report.checked(), Ok((key, largest())));

        let (progress, tallies) = ("x".repeat(150_000), [largest(), Tally::new(MAX_ARMS)]);
        let bytes = encode_counts(progress.clone(), tallies.each_ref());
        assert!(bytes.len() < 900_000, "{}", bytes.len());
        assert_eq!(decode_counts(&bytes), Some((progress, tallies)));
    }

    #[test]
    fn malformed_tallies_are_refused() {
        let flaws: [fn(&mut v1::Tally); 7] = [
            |tally| tally.counters.push(0),
            |tally| tally.counters = vec![0; (MAX_ARMS + 1) * GROUPS * COUNTERS],
            |tally| tally.bin_steps.push(1),
            |tally| {
                (tally.bin_steps, tally.bin_counts) = (vec![(2 * GROUPS * BINS) as u64], vec![1])
            },
            |tally| tally.unit_steps = vec![2],
            |tally| tally.unit_steps = vec![1 << 42],
            |tally| tally.unit_steps = vec![4; 65_537],
        ];
        for (number, flaw) in flaws.into_iter().enumerate() {
            let mut tally = v1::Tally::from(&Tally::new(2));
            flaw(&mut tally);
            assert!(Tally::try_from(tally).is_err(), "flaw {number}");
        }
    }
}
