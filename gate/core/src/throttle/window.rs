//! Latencies of the service, gathered into measurements.

use alloc::vec::Vec;
use core::time::Duration;

/// A window ends with this number of samples.
const ENOUGH_SAMPLES: usize = 24;
/// After this time a window ends with [`FEW_SAMPLES`].
const LONG_WINDOW: Duration = Duration::from_secs(1);
const FEW_SAMPLES: usize = 4;
/// Maximum number of stored latencies. Later ones replace the oldest.
const MAX_STORED: usize = 256;

/// The state of the service during one window. Times are seconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Measurement {
    pub(super) duration: f32,
    /// The answers in a second.
    pub(super) throughput: f32,
    pub(super) fastest: f32,
    /// The first quartile of latency. A queue at the service raises it; some slow requests do not.
    pub(super) quartile: f32,
    pub(super) mean: f32,
    /// The part of the requests that failed from overload.
    pub(super) failures: f32,
    /// The most requests in flight.
    pub(super) peak: u32,
    /// True if more requests began than ended.
    pub(super) is_filling: bool,
}

#[derive(Debug, Default)]
pub(super) struct Window {
    begun: Duration,
    in_flight_at_start: u32,
    latencies: Vec<f32>,
    fastest: Option<f32>,
    sum: f32,
    samples: usize,
    failures: usize,
    peak: u32,
}

impl Window {
    pub(super) fn note_in_flight(&mut self, in_flight: u32) {
        self.peak = self.peak.max(in_flight);
    }

    pub(super) fn add_answer(&mut self, latency: f32) {
        match self
            .latencies
            .get_mut((self.samples - self.failures) % MAX_STORED)
        {
            Some(oldest) => *oldest = latency,
            None => self.latencies.push(latency),
        }
        self.fastest = Some(self.fastest.map_or(latency, |other| other.min(latency)));
        self.sum += latency;
        self.samples += 1;
    }

    pub(super) fn add_failure(&mut self) {
        self.failures += 1;
        self.samples += 1;
    }

    /// Ends a tick. Returns its fastest answer, and the mean of the window so far.
    pub(super) fn take_fastest(&mut self) -> Option<(f32, f32)> {
        let mean = self.sum / (self.samples - self.failures) as f32;
        Some((self.fastest.take()?, mean))
    }

    /// Returns the measurement and starts the next window, if this one has enough samples.
    pub(super) fn close(&mut self, in_flight: u32, now: Duration) -> Option<Measurement> {
        let duration = now.saturating_sub(self.begun);
        let is_long = duration >= LONG_WINDOW;
        if self.samples < if is_long { FEW_SAMPLES } else { ENOUGH_SAMPLES } {
            return None;
        }
        self.latencies.sort_unstable_by(f32::total_cmp);
        let at = |index: usize| self.latencies.get(index).copied().unwrap_or_default();
        let measurement = Measurement {
            duration: duration.as_secs_f32(),
            throughput: (self.samples - self.failures) as f32 / duration.as_secs_f32(),
            fastest: at(0),
            quartile: at(self.latencies.len() / 4),
            mean: self.sum / (self.samples - self.failures).max(1) as f32,
            failures: self.failures as f32 / self.samples as f32,
            peak: self.peak,
            is_filling: in_flight > self.in_flight_at_start,
        };
        self.restart(in_flight, now);
        Some(measurement)
    }

    /// Drops all samples.
    pub(super) fn restart(&mut self, in_flight: u32, now: Duration) {
        *self = Self {
            begun: now,
            in_flight_at_start: in_flight,
            peak: in_flight,
            ..Self::default()
        };
    }
}
