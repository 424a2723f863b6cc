//! The adaptive limit of requests in flight.
//!
//! The limit shrinks while latency exceeds the service's base latency by more than a slack, or while
//! requests fail from overload. It grows while it is in use and neither happens.

use core::time::Duration;

use super::{
    request::Outcome,
    window::{Measurement, Window},
};

/// The smallest limit. These requests show when a service has recovered.
pub const MIN_LIMIT: u32 = 4;
/// The largest limit.
pub const MAX_LIMIT: u32 = 4_096;
/// The limit at the start. Only a limit that is reached shrinks below it.
const START_LIMIT: f32 = 32.0;
/// The largest limit for a service that has not answered yet. It may be slow, or dead.
const MAX_BLIND_LIMIT: f32 = 256.0;

/// The tolerated delay at the service during an overload, as a part of its mean latency.
const SLACK: f32 = 0.33;
/// The smallest slack, in seconds. Schedulers and networks cause such delays.
const MIN_SLACK: f32 = 0.008;
/// The factor of the slack while no request is refused.
const CALM_SLACK: f32 = 5.0;
/// The tolerated part of failures.
const FAILURE_SLACK: f32 = 0.1;
/// The seconds in which the base follows a service that has become slower, below the limit.
const BASE_MEMORY: f32 = 10.0;

/// The service without load. It comes from normal traffic, and never rises while the limit is reached,
/// unless a cut proves it wrong. So it does not drift in a long overload.
#[derive(Clone, Copy, Debug)]
struct Base {
    quartile: f32,
    mean: f32,
    failures: f32,
}

/// The state before a series of cuts.
#[derive(Clone, Copy, Debug)]
struct Trial {
    limit: f32,
    before: Measurement,
}

/// The limit, always from [`MIN_LIMIT`] to [`MAX_LIMIT`].
#[derive(Debug)]
pub(super) struct AdaptiveLimit {
    limit: f32,
    window: Window,
    base: Option<Base>,
    trial: Option<Trial>,
    /// The number of coming ends that still show the state before the last cut.
    stale: u32,
    /// Answers within this latency raise the limit at once. Zero while the service has a queue.
    prompt: f32,
    has_ended_any: bool,
}

impl AdaptiveLimit {
    pub(super) fn new() -> Self {
        Self {
            limit: START_LIMIT,
            window: Window::default(),
            base: None,
            trial: None,
            stale: 0,
            prompt: 0.0,
            has_ended_any: false,
        }
    }

    pub(super) fn value(&self) -> u32 {
        self.limit as u32
    }

    /// Returns the mean latency of the service without load, once it is known.
    pub(super) fn base_latency(&self) -> Option<Duration> {
        Duration::try_from_secs_f32(self.base?.mean).ok()
    }

    pub(super) fn note_in_flight(&mut self, in_flight: u32) {
        self.window.note_in_flight(in_flight);
    }

    /// Records the end of one of `in_flight` requests.
    pub(super) fn record(&mut self, outcome: Outcome, latency: Duration, in_flight: u32) {
        let latency = latency.as_secs_f32();
        self.has_ended_any = true;
        if self.stale > 0 {
            self.stale -= 1;
            return;
        }
        match outcome {
            Outcome::Answered => {
                self.window.add_answer(latency);
                if latency < self.prompt && 2 * in_flight > self.value() {
                    self.set(self.limit + 1.0);
                }
            }
            // A client that leaves early says nothing about the service.
            Outcome::Abandoned if self.base.is_some_and(|base| latency < 2.0 * base.mean) => {}
            Outcome::Overloaded | Outcome::Abandoned => self.window.add_failure(),
            Outcome::Failed => {}
        }
    }

    /// Adapts the limit. Call it once a tick.
    pub(super) fn tick(&mut self, in_flight: u32, is_overloaded: bool, now: Duration) {
        if !self.has_ended_any && in_flight >= self.value() {
            self.set((2.0 * self.limit).min(MAX_BLIND_LIMIT));
        }
        let Some(measured) = self.window.close(in_flight, now) else {
            return;
        };
        let is_reached = measured.peak >= self.value();
        let factor = if measured.failures > 0.5 {
            // The few answers are no sample of the latency.
            self.trial = None;
            0.5
        } else {
            self.judge(&measured, is_reached, is_overloaded)
        };
        if factor >= 1.0 {
            self.trial = None;
            if is_reached {
                self.set(self.limit + self.value().isqrt() as f32 / 2.0);
            }
            return;
        }
        self.prompt = 0.0;
        let peak = measured.peak as f32;
        if is_reached || measured.failures > 0.5 {
            self.set(self.limit.min(peak) * factor);
            self.stale = in_flight;
        } else {
            self.set(self.limit.min(START_LIMIT.max(1.5 * peak)));
        }
    }

    /// Updates the base, and returns the factor for the limit: 1 if the service is well.
    fn judge(&mut self, measured: &Measurement, is_reached: bool, is_overloaded: bool) -> f32 {
        let mut base = self.base.unwrap_or(Base {
            // The first window may already contain a queue.
            quartile: measured.fastest,
            mean: measured.mean,
            failures: 0.0,
        });
        base.follow(measured, is_reached);
        let tight = (SLACK * base.mean).max(MIN_SLACK);
        let slack = tight * if is_overloaded { 1.0 } else { CALM_SLACK };
        let delay = measured.quartile - base.quartile;
        // The mean must confirm the delay, because the quartile can jump between two modes.
        let excess = (delay - slack).min(measured.mean - base.mean + tight - slack);
        // Fast answers that bypass the queue of the service hide it from the quartile.
        let hidden = measured.mean - 2.0 * (base.mean + CALM_SLACK * tight);
        let mut factor = 1.0 - excess.max(hidden) / measured.mean.max(MIN_SLACK);
        if measured.failures > base.failures + FAILURE_SLACK {
            factor = factor.min(1.0 - measured.failures);
        }
        self.prompt = if delay < tight / 2.0 || (!is_overloaded && delay < slack / 2.0) {
            base.mean + slack
        } else {
            0.0
        };
        if factor < 1.0
            && is_reached
            && let Some(limit) = self.limit_before_useless_cuts(measured)
        {
            base = Base {
                quartile: base.quartile.max(measured.quartile - tight / 2.0),
                mean: measured.mean,
                failures: measured.failures,
            };
            self.set(limit);
            factor = 1.0;
        }
        self.base = Some(base);
        factor.max(0.5)
    }

    /// Returns the former limit if half of it is no better. Then the service is slow, but not from load.
    fn limit_before_useless_cuts(&mut self, measured: &Measurement) -> Option<f32> {
        let now = Trial {
            limit: self.limit,
            before: *measured,
        };
        let trial = self.trial.get_or_insert(now);
        let is_worse = measured.mean > 1.5 * trial.before.mean;
        let is_better = measured.mean < 0.75 * trial.before.mean
            || measured.failures < trial.before.failures - FAILURE_SLACK;
        if is_worse || is_better {
            *trial = now;
            return None;
        }
        let is_over = self.limit <= (trial.limit / 2.0).max(MIN_LIMIT as f32);
        is_over.then_some(trial.limit)
    }

    fn set(&mut self, limit: f32) {
        self.limit = limit.clamp(MIN_LIMIT as f32, MAX_LIMIT as f32);
    }
}

impl Base {
    fn follow(&mut self, measured: &Measurement, is_reached: bool) {
        let towards = |from: f32, to: f32, down: f32, up: f32| {
            from + (to - from) * if to < from { down } else { up }
        };
        let up = if is_reached {
            0.0
        } else {
            (measured.duration / BASE_MEMORY).min(0.5)
        };
        // Without a queue at the service, the mean changes only with the mix of requests.
        let has_no_queue = measured.quartile < self.quartile + MIN_SLACK;
        let mean_up = if has_no_queue && !is_reached {
            0.25
        } else {
            up
        };
        self.quartile = towards(self.quartile, measured.quartile, 1.0, up);
        self.mean = towards(self.mean, measured.mean, 0.25, mean_up);
        self.failures = towards(self.failures, measured.failures, 0.25, up);
    }
}
