//! The arms of experiments on limits of the rate limit service.
//!
//! The unit is a part of the counter's key, so all hits of a counter are in one arm. It goes on counting
//! through the start and the end of an experiment.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use prost_types::Struct;
use tracing::warn;
use weir_experiment::Outcome;
use weir_gate_core::descriptors::{self, Limit, Rate, Request, Selection, Status};
use weir_gate_experiments::{Enrolment, Live};
use weir_model::experiment::{ADDRESS_KEY, Assigned, DescriptorRate, Unit};

use crate::wire::Limits;

/// The experiments of each limit, by its index.
#[derive(Default)]
pub(crate) struct Arms(BTreeMap<usize, Vec<Versions>>);

/// One limit in one experiment.
struct Versions {
    live: Arc<Live>,
    /// The limit as each arm has it, if that differs from the one in force.
    by_arm: Vec<Option<Limit<Struct>>>,
}

impl Arms {
    pub(crate) fn new(limits: &Limits, experiments: &[Arc<Live>]) -> Self {
        let mut arms = Self::default();
        for live in experiments {
            let experiment = &live.record.experiment;
            let mut rates = BTreeMap::<&str, Vec<Option<Rate>>>::new();
            for (index, arm) in experiment.arms.iter().enumerate() {
                for changed in &arm.descriptor_rates {
                    let by_arm = rates.entry(&changed.path);
                    let by_arm = by_arm.or_insert_with(|| vec![None; experiment.arms.len()]);
                    by_arm[index] = rate(changed).filter(|_| live.arms_differ());
                }
            }
            for (path, rates) in rates {
                let windows =
                    Vec::from_iter(limits.all().iter().filter(|limit| limit.path == path));
                if windows.is_empty() {
                    let experiment = &experiment.name;
                    warn!(
                        experiment,
                        path, "the files of this gate lack a limit of an experiment"
                    );
                }
                for (place, limit) in windows.iter().enumerate() {
                    let by_arm = rates.iter().map(|rate| {
                        let rate = rate.filter(|rate| changed_window(&windows, *rate) == place)?;
                        Some(limit.with_rate(rate))
                    });
                    arms.0.entry(limit.index).or_default().push(Versions {
                        live: live.clone(),
                        by_arm: by_arm.collect(),
                    });
                }
            }
        }
        arms
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Replaces the limit of each descriptor by that of its arm.
    pub(crate) fn select<'a>(
        &'a self,
        request: &Request,
        statuses: &mut [Status<'a, Struct>],
    ) -> Enrolment {
        let mut enrolment = Enrolment::default();
        for status in statuses {
            let descriptor = &request.descriptors[status.descriptor];
            let selection = &mut status.selection;
            let Some(experiments) = selection.limit().and_then(|limit| self.0.get(&limit.index))
            else {
                continue;
            };
            let counter = selection.counter("", &descriptor.entries).skip(1);
            let counter: Vec<_> = counter.collect();
            let mut replacement = None;
            for Versions { live, by_arm } in experiments {
                let Some(unit) = assign(live, counter.as_chunks().0) else {
                    continue;
                };
                replacement = replacement.or(by_arm[unit.arm].as_ref());
                // Reading a counter and giving hits back are no requests of a user.
                if request.hits(descriptor) > 0 {
                    enrolment.join(live, unit);
                }
            }
            if let Some(limit) = replacement {
                *selection = Selection::Configured(limit);
            }
        }
        let entries = request.descriptors.iter().map(|one| &one.entries);
        if enrolment.takes_part() {
            enrolment.set_target(Vec::from_iter(entries));
        }
        enrolment
    }
}

/// Counts a call. The service does not see the answer to Envoy's client, so only a refusal is known.
pub(crate) fn count(mut enrolment: Enrolment, is_refused: bool) {
    let outcome = Outcome {
        is_throttled: is_refused,
        is_good: !is_refused,
        ..Outcome::default()
    };
    enrolment.count(outcome, Duration::ZERO);
}

/// Returns the place of the counter with these keys and values.
fn assign(live: &Live, entries: &[[&str; 2]]) -> Option<Assigned> {
    let value = |name: &str| {
        let entry = entries
            .iter()
            .find(|[key, _]| key.eq_ignore_ascii_case(name));
        entry
            .map(|[_, value]| *value)
            .filter(|value| !value.is_empty())
    };
    match &live.record.experiment.unit {
        Unit::Id => None,
        Unit::Source => live.assign_address(value(ADDRESS_KEY)?.parse().ok()?),
        Unit::Header(name) | Unit::Cookie(name) => live.assign_bytes(value(name)?.as_bytes()),
        Unit::Key => {
            let values = Vec::from_iter(entries.iter().map(|[_, value]| *value));
            live.assign_bytes(values.join(",").as_bytes())
        }
    }
}

/// Returns the place of the window that an arm's rate changes: the one of its length, or else the first.
fn changed_window(windows: &[&Limit<Struct>], rate: Rate) -> usize {
    let mut lengths = windows
        .iter()
        .map(|limit| limit.rate.map(Rate::window_seconds));
    lengths
        .position(|length| length == Some(rate.window_seconds()))
        .unwrap_or(0)
}

fn rate(changed: &DescriptorRate) -> Option<Rate> {
    Some(Rate {
        requests: changed.requests,
        unit: descriptors::Unit::from_seconds(changed.seconds)?,
        multiplier: None,
        burst: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::Loaded;

    #[test]
    fn an_arm_changes_the_window_of_its_unit_and_keeps_the_burst() {
        let file = "{domain: d, descriptors: [
            {key: k, rate_limit: {unit: second, requests_per_unit: 1, burst: 9}},
            {key: k, rate_limit: {unit: day, requests_per_unit: 1}}]}";
        let loaded = Loaded::default().add("f", file.as_bytes(), false).unwrap();
        let windows = Vec::from_iter(loaded.limits.all());
        for (unit, requests, place, capacity) in [
            (descriptors::Unit::Day, 5, 1, 5),
            (descriptors::Unit::Hour, 5, 0, 9),
            (descriptors::Unit::Second, 0, 0, 0),
        ] {
            let rate = Rate {
                requests,
                unit,
                multiplier: None,
                burst: None,
            };
            assert_eq!(changed_window(&windows, rate), place);
            let changed = windows[place].with_rate(rate);
            assert_eq!(changed.rate.unwrap().capacity(), capacity);
        }
    }
}
