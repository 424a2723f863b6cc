//! The results of simulations, and bars for them.

use std::ops::{Range, RangeBounds};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Answered,
    Refused,
    Failed,
    TimedOut,
}

/// One request of a client, or one retry.
#[derive(Clone, Copy)]
pub(crate) struct Record {
    pub(crate) load: usize,
    pub(crate) sent: f64,
    pub(crate) latency: f64,
    /// The requests in flight when it was sent, at all gates.
    pub(crate) in_flight: u32,
    pub(crate) end: Option<End>,
}

/// The requests of several runs.
pub(crate) struct Records {
    pub(crate) all: Vec<Record>,
    pub(crate) runs: u64,
}

impl Records {
    pub(crate) fn during(&self, times: Range<f64>) -> Self {
        self.filter(|record| times.contains(&record.sent))
    }

    pub(crate) fn of_load(&self, load: usize) -> Self {
        self.filter(|record| record.load == load)
    }

    pub(crate) fn count(&self, end: End) -> f64 {
        let records = self.all.iter().filter(|record| record.end == Some(end));
        records.count() as f64
    }

    /// Returns the part of the requests that were answered in time.
    pub(crate) fn success(&self) -> f64 {
        self.count(End::Answered) / self.all.len() as f64
    }

    /// Returns the requests in a second that were answered in time.
    pub(crate) fn goodput(&self, times: Range<f64>) -> f64 {
        let seconds = (times.end - times.start) * self.runs as f64;
        self.during(times).count(End::Answered) / seconds
    }

    /// Returns the 99th percentile of the latency of answers.
    pub(crate) fn p99(&self) -> f64 {
        let answers = self.filter(|record| record.end == Some(End::Answered)).all;
        let mut latencies: Vec<_> = answers.iter().map(|record| record.latency).collect();
        latencies.sort_by(f64::total_cmp);
        latencies[latencies.len() * 99 / 100]
    }

    pub(crate) fn most_in_flight(&self) -> f64 {
        let in_flight = self.all.iter().map(|record| record.in_flight);
        in_flight.max().expect("there are requests").into()
    }

    fn filter(&self, keep: impl Fn(&Record) -> bool) -> Self {
        Self {
            all: self.all.iter().copied().filter(keep).collect(),
            runs: self.runs,
        }
    }
}

/// Prints a figure, and fails if it misses its bar.
#[track_caller]
pub(crate) fn check(name: &str, figure: f64, bar: impl RangeBounds<f64> + std::fmt::Debug) {
    println!("{name}: {figure:.3}");
    assert!(bar.contains(&figure), "{name}: {figure} is not in {bar:?}");
}
