//! Rates and recent latencies, from samples of one gate's totals.

use std::{
    collections::{HashMap, VecDeque},
    hash::{BuildHasher as _, RandomState},
    ops::Range,
    time::Duration,
};

use crate::{
    figures::{Count, Figures},
    history::STEP,
    latency::Latency,
};

/// The time between two samples.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
/// The number of samples, which cover the present step of the history and the one before. The oldest is dropped.
const MAX_SAMPLES: usize = 2 * ((STEP.as_secs() / SAMPLE_INTERVAL.as_secs()) as usize + 1);

/// The last samples of a gate. Times are of any steady clock.
#[derive(Debug, Default)]
pub struct Samples {
    /// Oldest first.
    samples: VecDeque<Sample>,
    hasher: RandomState,
}

#[derive(Debug)]
struct Sample {
    time: Duration,
    /// The number of the history's step in which it was taken.
    step: u64,
    /// The totals above 0, by the hash of their names.
    totals: HashMap<u64, u64>,
    /// The latencies of routes since the previous sample.
    latencies: Vec<(String, Latency)>,
}

impl Sample {
    fn total(&self, id: u64) -> u64 {
        self.totals.get(&id).copied().unwrap_or(0)
    }
}

impl Samples {
    /// Adds the totals at a time. Their latencies are those since the previous sample.
    pub fn add(&mut self, time: Duration, step: u64, mut figures: Figures) {
        let mut totals = HashMap::new();
        self.visit_counts(&mut figures, |id, count| {
            totals.insert(id, count.total);
        });
        let routes = figures
            .routes
            .into_iter()
            .filter(|(_, route)| !route.latency.is_empty());
        let latencies = routes.map(|(name, route)| (name, route.latency)).collect();
        if self.samples.len() == MAX_SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back(Sample {
            time,
            step,
            totals,
            latencies,
        });
    }

    /// Gives the present totals their rates and latencies. These cover `window`, and up to one interval more.
    pub fn set_rates(&self, figures: &mut Figures, now: Duration, window: Duration) {
        let window = window.clamp(SAMPLE_INTERVAL, STEP);
        let first = self
            .samples
            .iter()
            .rposition(|sample| sample.time + window <= now);
        self.set_rates_from(
            figures,
            first.unwrap_or(0)..self.samples.len(),
            now,
            |_, present| present,
        );
    }

    /// Returns true if a sample was taken in this step, and so has ended the one before.
    #[must_use]
    pub fn has_step(&self, step: u64) -> bool {
        self.samples.back().is_some_and(|last| last.step == step)
    }

    /// Gives the present totals the rates and latencies of the last complete step. Each request is in exactly one step.
    pub fn set_rates_of_last_step(&self, figures: &mut Figures) {
        let mut beginnings = (1..self.samples.len())
            .rev()
            .filter(|&at| self.samples[at].step != self.samples[at - 1].step);
        let Some(last) = beginnings.next() else {
            return;
        };
        let end = &self.samples[last];
        self.set_rates_from(
            figures,
            beginnings.next().unwrap_or(0)..last + 1,
            end.time,
            |id, _| end.total(id),
        );
    }

    /// Sets the rates between the first of `samples` and the time `end`, whose totals `total_at_end` returns.
    fn set_rates_from(
        &self,
        figures: &mut Figures,
        samples: Range<usize>,
        end: Duration,
        total_at_end: impl Fn(u64, u64) -> u64,
    ) {
        let mut samples = self.samples.range(samples);
        let Some(before) = samples.next() else { return };
        let seconds = end
            .saturating_sub(before.time)
            .max(SAMPLE_INTERVAL)
            .as_secs_f64();
        self.visit_counts(figures, |id, count| {
            count.rate =
                total_at_end(id, count.total).saturating_sub(before.total(id)) as f64 / seconds;
        });
        for (name, latency) in samples.flat_map(|sample| &sample.latencies) {
            if let Some(route) = figures.routes.get_mut(name) {
                route.latency.add(latency, 1);
            }
        }
    }

    /// Visits each count above 0, with the hash of its table, row and column.
    fn visit_counts(&self, figures: &mut Figures, mut visit: impl FnMut(u64, &mut Count)) {
        let mut cell = |names: [&str; 3], count: &mut Count| {
            if count.total > 0 {
                visit(self.hasher.hash_one(names), count);
            }
        };
        for gate in &mut figures.gates {
            cell(["gate", "", "forwarded"], &mut gate.forwarded);
            cell(["gate", "", "refused"], &mut gate.refused);
        }
        for (name, limit) in &mut figures.limits {
            cell(["limit", name, "admitted"], &mut limit.admitted);
            cell(["limit", name, "refused"], &mut limit.refused);
            cell(["limit", name, "would_refuse"], &mut limit.would_refuse);
            cell(["limit", name, "undecided"], &mut limit.undecided);
            cell(["limit", name, "too_many_keys"], &mut limit.too_many_keys);
            cell(["limit", name, "elsewhere"], &mut limit.refused_elsewhere);
            for (region, count) in &mut limit.missed_regions {
                cell(["missed region", name, region], count);
            }
        }
        for (name, action) in &mut figures.actions {
            cell(["action", name, "allowed"], &mut action.allowed);
            cell(["action", name, "refused"], &mut action.refused);
            cell(["action", name, "invalid"], &mut action.invalid);
        }
        for (name, route) in &mut figures.routes {
            cell(["route", name, "forwarded"], &mut route.forwarded);
            for (column, count) in route.refused.iter_mut().chain(&mut route.statuses) {
                cell(["route", name, column], count);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::Route;

    #[test]
    fn the_window_selects_the_samples() {
        // The route has had 100 requests a second until second 56.
        let totals = |second: u64| Figures {
            routes: [(
                "a".into(),
                Route {
                    forwarded: Count::of(100 * second.min(56)),
                    ..Route::default()
                },
            )]
            .into(),
            ..Figures::default()
        };
        let mut samples = Samples::default();
        for second in (0..=60).step_by(2) {
            samples.add(Duration::from_secs(second), second / 10, totals(second));
        }
        for (window, expected) in [(0, 0.0), (10, 60.0), (3_600, 60.0)] {
            let mut figures = totals(60);
            samples.set_rates(
                &mut figures,
                Duration::from_secs(60),
                Duration::from_secs(window),
            );
            assert_eq!(figures.routes["a"].forwarded.rate, expected, "{window} s");
        }
        for late in [62, 64, 66, 68] {
            samples.add(Duration::from_secs(late), 6, totals(late));
            let mut figures = totals(late);
            samples.set_rates_of_last_step(&mut figures);
            assert_eq!(figures.routes["a"].forwarded.rate, 60.0, "at {late} s");
        }
    }
}
