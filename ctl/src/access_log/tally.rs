//! Counts logged requests as a gate counts those of an experiment, all in one arm.

use std::{
    io::{self, BufRead},
    time::Duration,
};

use weir_experiment::{Outcome, Tally};
use weir_model::experiment::{Assignment, Experiment, SLOTS, Seeds, Unit, arm_ranges};

use super::entry::{Entries, Entry};

/// Any seeds do, since the groups only give a variance.
const SEEDS: Seeds = Seeds {
    layer: 1,
    arm: 2,
    group: 3,
};

/// Returns the counts of a log, and the time between its first and its last request.
///
/// A log has no headers or cookies. For those units, and for keys, the customer stands in, or else the address.
pub(crate) fn tally(
    experiment: &Experiment,
    mut entries: Entries<impl BufRead>,
) -> io::Result<(Tally, Duration)> {
    let everyone = Assignment::new(&experiment.name, None, SEEDS, arm_ranges(&[1], SLOTS));
    let (mut tally, mut first, mut last) = (Tally::new(1), Duration::MAX, Duration::ZERO);
    while let Some(entry) = entries.next()? {
        let assigned = match &entry.customer {
            Some(customer) if experiment.unit != Unit::Source => everyone.assign_text(customer),
            _ => everyone.assign_address(entry.address),
        };
        if let Some(assigned) = assigned {
            tally.sample(0, assigned.unit_hash);
            tally.count(0, assigned.group, outcome(&entry, experiment.slow));
        }
        (first, last) = (
            first.min(entry.time.since_epoch),
            last.max(entry.time.since_epoch),
        );
    }
    Ok((tally, last.saturating_sub(first)))
}

fn outcome(entry: &Entry, slow: Duration) -> Outcome {
    let is_throttled = entry.limit.is_some();
    let is_error = !is_throttled && entry.status >= 500;
    let is_slow = entry.duration > slow;
    Outcome {
        is_error,
        is_throttled,
        is_slow,
        is_good: !(is_error || is_throttled || is_slow || entry.reason.is_some()),
        ..Outcome::default()
    }
}
