//! Response times as the histogram or the summary that a rule asks for.

use std::{
    mem,
    time::{Duration, Instant},
};

use weir_model::exposition::Exposition;

use super::rules::{Observer, Series, Style};
use crate::metrics::times::Times;

/// The times at two earlier scrapes. Quantiles describe the calls since the older one.
#[derive(Debug, Default)]
pub(super) struct History {
    older: Times,
    newer: Times,
    newer_at: Option<Instant>,
}

impl History {
    /// Returns the calls of a span between half of `max_age` and all of it, if scrapes are frequent.
    fn recent(&mut self, times: &Times, max_age: Duration, now: Instant) -> Times {
        if self.newer_at.is_none_or(|at| now - at >= max_age / 2) {
            self.older = mem::replace(&mut self.newer, times.clone());
            self.newer_at = Some(now);
        }
        times.since(&self.older)
    }
}

/// Appends the response times. Their unit is a millisecond before the series' scale is applied.
pub(super) fn write(series: &Series, times: &Times, history: &mut History, page: &mut Exposition) {
    let Style {
        help,
        scale,
        observer,
    } = &*series.style;
    let total = times.total();
    let sum = total.milliseconds() * scale;
    let labels_without = |reserved| {
        let mut labels = series.labels();
        labels.retain(|(name, _)| *name != reserved);
        labels
    };
    match observer {
        Observer::Histogram(bounds) => {
            let microseconds = bounds
                .iter()
                .map(|bound| (bound / scale * 1e3).round() as u64);
            let buckets = times.grouped(microseconds);
            let counts: Vec<u64> = buckets.iter().map(|bucket| bucket.calls).collect();
            page.histogram(&series.name, help, bounds)
                .sample(&labels_without("le"), &counts, sum);
        }
        Observer::Summary { quantiles, max_age } => {
            let recent = history.recent(times, *max_age, Instant::now());
            let values = quantiles
                .iter()
                .map(|&quantile| (quantile, recent.quantile_milliseconds(quantile) * scale));
            page.summary(&series.name, help).sample(
                &labels_without("quantile"),
                values,
                total.calls,
                sum,
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::times::TimeCounters;

    #[test]
    fn old_calls_leave_the_quantiles() {
        let counters = TimeCounters::default();
        let mut history = History::default();
        let start = Instant::now();
        for minute in 0..30 {
            counters.add(Duration::ZERO);
            let now = start + Duration::from_mins(minute);
            let recent = history.recent(&counters.read(), Duration::from_mins(10), now);
            assert!(
                (minute.min(5)..=10).contains(&recent.total().calls),
                "minute {minute}"
            );
        }
    }
}
