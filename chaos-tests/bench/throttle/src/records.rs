//! Figures from the records of requests.

use std::ops::Range;

use crate::{clients::Record, service::CAPACITY};

/// The records of one proxy in one scenario, from all its runs.
#[derive(Clone, Default)]
pub(crate) struct Records(pub(crate) Vec<Record>);

impl Records {
    /// Returns the requests that were sent within some seconds.
    pub(crate) fn during(&self, times: Range<f64>) -> Self {
        self.filter(|record| times.contains(&record.sent))
    }

    pub(crate) fn filter(&self, keep: impl Fn(&Record) -> bool) -> Self {
        Self(self.0.iter().copied().filter(keep).collect())
    }

    pub(crate) fn failures(&self) -> f64 {
        (self.0.len() - self.latencies().len()) as f64
    }

    /// Returns the part of the requests that succeeded, in percent.
    pub(crate) fn success(&self) -> f64 {
        100.0 * self.latencies().len() as f64 / self.0.len() as f64
    }

    /// Returns the load and the goodput of one run within some seconds, in percent of the capacity.
    pub(crate) fn load_and_goodput(&self, times: Range<f64>) -> (f64, f64) {
        let possible = CAPACITY * (times.end - times.start);
        let records = self.during(times);
        let load = records.0.len() as f64 / possible;
        (100.0 * load, load * records.success())
    }

    /// Returns the 99th percentile of the latency of successes, in seconds.
    pub(crate) fn p99(&self) -> f64 {
        let mut latencies = self.latencies();
        latencies.sort_by(f64::total_cmp);
        let p99 = latencies.get(latencies.len() * 99 / 100);
        p99.copied().unwrap_or(f64::INFINITY)
    }

    /// Returns the seconds from the start of `times` until `holds` is true for each further half second. The half
    /// seconds begin a tenth of a second apart.
    pub(crate) fn time_until(&self, times: Range<f64>, holds: impl Fn(&Self) -> bool) -> f64 {
        const WINDOW: f64 = 0.5;
        const STEPS_PER_SECOND: f64 = 10.0;
        let last = ((times.end - times.start - WINDOW) * STEPS_PER_SECOND).round() as u32;
        let offsets = (0..=last).map(|step| f64::from(step) / STEPS_PER_SECOND);
        let holds_from = |offset: &f64| {
            let start = times.start + offset;
            holds(&self.during(start..start + WINDOW))
        };
        let earliest = offsets.rev().take_while(holds_from).last();
        earliest.unwrap_or(f64::INFINITY)
    }

    fn latencies(&self) -> Vec<f64> {
        self.0.iter().filter_map(|record| record.latency).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovery_counts_from_the_last_failure() {
        let recovery = |failed: &[u8]| {
            let record = |tenth: u8| Record {
                load: 0,
                sent: (f64::from(tenth) + 0.5) / 10.0,
                latency: (!failed.contains(&tenth)).then_some(0.01),
            };
            let records = Records((0..50).map(record).collect());
            records.time_until(1.0..5.0, |part| part.failures() == 0.0)
        };
        assert_eq!(recovery(&[3]), 0.0);
        assert_eq!(recovery(&[11, 27]), 1.8);
        assert_eq!(recovery(&[49]), f64::INFINITY);
    }
}
