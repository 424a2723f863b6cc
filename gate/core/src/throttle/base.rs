//! The service without load, as the measure of its present state.

use super::window::Measurement;

/// The tolerated delay at a congested service, as a part of its mean latency.
const SLACK: f32 = 0.33;
/// The smallest slack, in seconds. Schedulers and networks cause such delays.
const MIN_SLACK: f32 = 0.008;
/// The factor of the slack for quick growth.
const PROMPT_SLACK: f32 = 1.5;
/// The factor of the slack for cuts without congestion.
const CALM_SLACK: f32 = 3.0;
/// The seconds by which the mean may exceed twice its base, if the quartile does not rise.
const MEAN_SLACK: f32 = 0.1;
/// The tolerated part of failures.
pub(super) const FAILURE_SLACK: f32 = 0.1;
/// The seconds in which the base follows a service that has become slower.
const MEMORY: f32 = 10.0;

/// The figures of the service without load. They come from normal traffic, and do not rise while the
/// limit holds requests back. So they do not drift in a long overload.
#[derive(Clone, Copy, Debug)]
pub(super) struct Base {
    quartile: f32,
    pub(super) mean: f32,
    failures: f32,
}

impl Base {
    /// Returns the base of a service that always has this latency.
    pub(super) const fn at(latency: f32) -> Self {
        Self {
            quartile: latency,
            mean: latency,
            failures: 0.0,
        }
    }

    /// Returns an estimate from the first window, in which a queue may already have grown.
    pub(super) fn estimate(measured: &Measurement) -> Self {
        let delay = 2.0 * (measured.quartile - measured.fastest);
        Self {
            mean: (measured.mean - delay).max(measured.fastest.midpoint(measured.quartile)),
            ..Self::at(measured.fastest)
        }
    }

    /// Returns the base for a window that is known to have had no queue.
    pub(super) const fn equal_to(measured: &Measurement) -> Self {
        Self {
            quartile: measured.quartile,
            mean: measured.mean,
            failures: measured.failures,
        }
    }

    /// Follows lower figures quickly, and higher ones slowly if load cannot be their cause.
    pub(super) fn follow(&mut self, measured: &Measurement, may_rise: bool) {
        let (slowly, quickly) = ((measured.duration / MEMORY).min(0.25), 0.25);
        // Without a queue at the service, the mean changes only with the mix of requests.
        let has_no_queue = measured.fastest < self.quartile + MIN_SLACK;
        let mean_up = if has_no_queue { quickly } else { slowly };
        for (figure, new, down, up) in [
            (&mut self.quartile, measured.quartile, 1.0, slowly),
            (&mut self.mean, measured.mean, quickly, mean_up),
            (&mut self.failures, measured.failures, slowly, slowly),
        ] {
            if new < *figure {
                *figure += (new - *figure) * down;
            } else if may_rise {
                *figure += (new - *figure) * up;
            }
        }
    }

    /// Returns the latency up to which an answer shows that the service has room.
    pub(super) fn prompt_latency(&self, recent: f32) -> f32 {
        self.fastest_with(PROMPT_SLACK, recent)
    }

    /// Returns true if a latency exceeds the mean by no more than the slack.
    pub(super) fn is_usual(&self, latency: f32) -> bool {
        latency < self.mean + self.slack()
    }

    /// Returns the factor for the requests in flight that would make the delay equal to the slack.
    /// Without congestion only clear signs count, because a wrong cut would cause refusals.
    pub(super) fn gradient(&self, measured: &Measurement, is_congested: bool) -> f32 {
        let excess = if is_congested {
            let rise = measured.mean - self.mean;
            // The mean must confirm the delay, because a quartile can jump between two modes.
            let delay = (measured.quartile - self.quartile).min(rise + self.slack());
            // Fast answers that bypass the queue of the service hide it from all but the mean.
            (delay - self.slack()).max(rise - self.mean - MEAN_SLACK)
        } else {
            measured.fastest - self.fastest_with(CALM_SLACK, measured.mean)
        };
        let by_latency = 1.0 - excess / measured.mean.max(MIN_SLACK);
        if measured.failures > 2.0 * self.failures + FAILURE_SLACK {
            by_latency.min(1.0 - measured.failures)
        } else {
            by_latency
        }
    }

    /// Returns the bound for the fastest answer. In a queue all requests wait, so none is much faster
    /// than the `recent` mean.
    fn fastest_with(&self, slacks: f32, recent: f32) -> f32 {
        (self.quartile + slacks * self.slack()).max(recent / 2.5)
    }

    fn slack(&self) -> f32 {
        (SLACK * self.mean).max(MIN_SLACK)
    }
}
