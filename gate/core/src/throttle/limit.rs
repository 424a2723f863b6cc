//! The adaptive limit of requests in flight.
//!
//! The limit shrinks while the service is slower than its [`Base`] by more than a slack, or while
//! requests fail from overload. It grows while it is in use and neither happens.

use core::time::Duration;

use super::{
    base::{Base, FAILURE_SLACK},
    ceiling::Ceiling,
    departures::{Departures, Latencies},
    request::{Completion, Ended},
    window::{Measurement, Window},
};
use crate::time::TICK;

/// The smallest limit, unless clients cannot wait for one other request. These requests show when a
/// service has recovered.
pub const MIN_LIMIT: u32 = 2;
/// The largest limit.
pub const MAX_LIMIT: u32 = 4_096;
/// The limit at the start.
const START_LIMIT: f32 = 32.0;
/// Without congestion, a limit that is not reached shrinks no further than this.
const IDLE_LIMIT: f32 = 16.0;
/// The largest limit that needs no proof by throughput. A service without answers may be slow, or dead.
const UNPROVEN_LIMIT: f32 = 256.0;
/// A larger limit is at most the answers in this number of seconds, and in two base latencies.
const PROOF_SECONDS: f32 = 0.5;
/// After this number of errors in a row, the load of the service is as unknown as at the start.
const BLINDING_ERRORS: u32 = 24;
/// The bounds of the factor for one window.
const GRADIENTS: (f32, f32) = (0.35, 1.5);
/// The smallest factor without congestion, where a burst may be the cause.
const CALM_GRADIENT: f32 = 0.6;
/// With more failures than this part, the few answers are no sample of the latency.
const MOST: f32 = 0.5;
/// Cuts are useless if this part of the limit, after [`TRIAL_WINDOWS`], is no better.
const TRIAL_PART: f32 = 0.25;
const TRIAL_WINDOWS: u32 = 3;
/// A trial is longer while clients leave, since the service first works off their requests.
const DRAINING_TRIAL_WINDOWS: u32 = 8;
/// After this number of windows a trial ignores other gates that refuse nothing.
const MAX_TRIAL_WINDOWS: u32 = 30;

/// Departures say nothing about a new service for this number of seconds, unless it responds earlier.
const FIRST_ANSWER_SECONDS: f32 = 1.0;
/// The number of responses that the recent latency follows.
const RECENT_ANSWERS: u32 = 4;
/// The longest time for which the service is assumed to work on an abandoned request.
const MAX_ABANDONED_WORK: Duration = Duration::from_secs(5);

/// The circumstances of a tick.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    pub(super) in_flight: u32,
    /// The slots among those whose request has ended already.
    pub(super) abandoned: u32,
    /// True while some gate refuses requests, or this one has a lasting queue.
    pub(super) is_congested: bool,
    pub(super) is_fleet_refusing: bool,
    /// The most requests that another gate has in flight.
    pub(super) fleet_in_flight: u32,
}

/// A series of cuts that has not helped yet.
#[derive(Clone, Copy, Debug)]
struct Trial {
    limit: f32,
    worst: Measurement,
    windows: u32,
}

/// The limit, always from 1 to [`MAX_LIMIT`].
#[derive(Debug)]
pub(super) struct AdaptiveLimit {
    limit: f32,
    window: Window,
    base: Option<Base>,
    trial: Option<Trial>,
    departures: Departures,
    ceiling: Ceiling,
    /// A moving average of about [`RECENT_ANSWERS`] latencies.
    recent_latency: Duration,
    /// The number of coming ends that still show the state before the last cut.
    stale: u32,
    /// The bound of quick growth.
    proven: f32,
    is_failing: bool,
    /// The errors since the last end that said something about the load.
    errors: u32,
    /// The latency of the first response. It stands in for the base during the first window.
    first_latency: Option<f32>,
    /// The seconds of the first window in which requests were in flight.
    warming: f32,
}

impl AdaptiveLimit {
    pub(super) fn new() -> Self {
        Self {
            limit: START_LIMIT,
            window: Window::default(),
            base: None,
            trial: None,
            departures: Departures::default(),
            ceiling: Ceiling::default(),
            recent_latency: Duration::ZERO,
            stale: 0,
            proven: UNPROVEN_LIMIT,
            is_failing: false,
            errors: BLINDING_ERRORS,
            first_latency: None,
            warming: 0.0,
        }
    }

    pub(super) fn value(&self) -> u32 {
        self.limit as u32
    }

    /// Returns the mean latency of the service without load, once it is known.
    pub(super) fn base_latency(&self) -> Option<Duration> {
        Duration::try_from_secs_f32(self.base?.mean).ok()
    }

    /// Returns the base latency, or the first latency while that is unknown.
    fn usual_latency(&self) -> Option<Duration> {
        self.base_latency()
            .or_else(|| Duration::try_from_secs_f32(self.first_latency?).ok())
    }

    /// Returns the time for which the service probably goes on with a request whose client has left.
    pub(super) fn abandoned_work(&self, ended: &Ended) -> Option<Duration> {
        let rest = self.recent_latency.saturating_sub(ended.latency);
        Some(self.usual_latency()?.max(rest).min(MAX_ABANDONED_WORK))
    }

    /// Returns the time that clients wait beyond the usual latency, if some have left.
    pub(super) fn spare_time(&self) -> Option<Duration> {
        Some(
            self.departures
                .patience()?
                .saturating_sub(self.usual_latency()?),
        )
    }

    /// Returns true if clients leave when they have to wait for one other request.
    fn is_hurried(&self) -> bool {
        self.spare_time()
            .is_some_and(|spare| Some(spare) < self.usual_latency())
    }

    /// Returns true if the last tick found that most requests fail.
    pub(super) const fn is_failing(&self) -> bool {
        self.is_failing
    }

    /// Returns true if a customer's request must be refused because its clients keep leaving.
    pub(super) fn holds_back(&self, customer: u64, now: Duration) -> bool {
        self.departures.holds_back(customer, now)
    }

    /// Records a request that was not refused on arrival.
    pub(super) fn note_request(&mut self, customer: u64, now: Duration) {
        self.departures.note_request(customer, now);
    }

    pub(super) fn note_in_flight(&mut self, in_flight: u32) {
        self.window.note_in_flight(in_flight);
    }

    /// Records the end of a request.
    pub(super) fn record(&mut self, ended: &Ended, now: Duration) {
        let latency = ended.latency.as_secs_f32();
        if ended.outcome != Completion::Abandoned {
            self.departures.note_completion(ended.customer);
        }
        let is_failure = match ended.outcome {
            Completion::Answered => {
                self.note_answer(ended, now);
                false
            }
            Completion::Abandoned => {
                let latencies = Latencies {
                    usual: self.usual_latency().unwrap_or_default(),
                    recent: self.recent_latency,
                };
                self.is_overdue(ended) && self.departures.note_departure(ended, latencies, now)
            }
            Completion::Overloaded => true,
            Completion::Failed => false,
        };
        if is_failure || ended.outcome == Completion::Answered {
            self.errors = 0;
        } else if ended.outcome == Completion::Failed {
            self.errors = self.errors.saturating_add(1);
        }
        if self.stale > 0 {
            self.stale -= 1;
        } else if is_failure {
            self.window.add_failure();
        } else if ended.outcome == Completion::Answered {
            self.window.add_answer(latency);
        }
    }

    fn note_answer(&mut self, ended: &Ended, now: Duration) {
        let latency = ended.latency.as_secs_f32();
        let first = *self.first_latency.get_or_insert(latency);
        let usual = self.usual_latency().unwrap_or_default();
        self.ceiling.note_response(usual, now);
        self.recent_latency =
            (self.recent_latency * (RECENT_ANSWERS - 1) + ended.latency) / RECENT_ANSWERS;
        if !self.base.unwrap_or(Base::at(first)).is_usual(latency) {
            return self.departures.note_slow_answer(ended);
        }
        self.departures.note_prompt_answer(ended, now);
        if self.is_hurried()
            && let Some(limit) = self.ceiling.take_limit_after_collapse()
        {
            // The service has worked off the abandoned requests, whose failures no longer matter.
            self.set(self.limit.max(limit));
            self.window.restart(0, now);
        }
    }

    /// Returns true if a healthy service would usually have responded before the client left.
    fn is_overdue(&self, ended: &Ended) -> bool {
        match self.usual_latency() {
            Some(usual) => ended.total() > usual,
            None => self.warming > FIRST_ANSWER_SECONDS,
        }
    }

    /// Adapts the limit. Call it once a tick.
    pub(super) fn tick(&mut self, demand: Demand, now: Duration) {
        self.is_failing = false;
        if self.base.is_none() && demand.in_flight > 0 {
            self.warming += TICK.as_secs_f32();
        }
        if let Some(usual) = self.usual_latency()
            && self.departures.detect_first_collapse(usual, now)
        {
            return self.drain(demand, now);
        }
        let is_prompt = self.has_prompt_answer();
        if let Some(measured) = self.window.close(demand.in_flight, now) {
            self.departures
                .close_window(measured.failures > FAILURE_SLACK, now);
            self.adapt(&measured, demand);
        }
        let has_room = is_prompt && self.trial.is_none() && self.stale == 0;
        let doubled = 2.0 * demand.in_flight as f32;
        if self.errors >= BLINDING_ERRORS {
            self.set(self.limit.max(doubled.min(UNPROVEN_LIMIT)));
        } else if has_room && !demand.is_congested {
            self.set(self.limit.max(doubled.min(self.proven)));
        }
    }

    /// Lets the service work off its queue. A cut at the end of the window would come up to a second
    /// later, and would leave enough slots to keep that queue filled.
    fn drain(&mut self, demand: Demand, now: Duration) {
        self.trial = None;
        self.is_failing = true;
        let limit = self.ceiling.note_first_collapse();
        self.cut(self.limit.min(limit), demand);
        self.window.restart(demand.in_flight, now);
    }

    fn has_prompt_answer(&mut self) -> bool {
        self.window.take_fastest().is_some_and(|(fastest, mean)| {
            let base = self.base.or(self.first_latency.map(Base::at));
            // In a queue that has grown since the start, all requests wait for most of that time.
            let has_overtaken = self.base.is_none() && fastest < self.warming / 2.0;
            has_overtaken || base.is_some_and(|base| fastest < base.prompt_latency(mean))
        })
    }

    fn adapt(&mut self, measured: &Measurement, demand: Demand) {
        let used = self.limit.min(measured.peak as f32);
        self.ceiling
            .adapt(measured, used, demand.is_congested && self.is_hurried());
        if measured.failures > MOST {
            self.trial = None;
            self.is_failing = true;
            self.ceiling.note_collapse();
            return self.cut(used * (1.0 - measured.failures).max(TRIAL_PART), demand);
        }
        let is_reached = measured.peak >= self.value();
        let holds_back = is_reached || demand.is_congested;
        let base = self.base.get_or_insert_with(|| Base::estimate(measured));
        base.follow(measured, !holds_back && !measured.is_filling);
        self.ceiling
            .note_busy_workers(used.min(measured.throughput * base.mean));
        self.proven = UNPROVEN_LIMIT.max(measured.throughput * (PROOF_SECONDS + 2.0 * base.mean));
        let gradient = base.gradient(measured, demand.is_congested);
        let gradient = gradient.clamp(GRADIENTS.0, GRADIENTS.1);
        if gradient >= 1.0 {
            self.trial = None;
            if is_reached && self.limit < self.proven {
                // The constant part makes the limits of several gates converge.
                let grown = self.limit * gradient + 0.5;
                self.set(self.ceiling.bound(self.limit, grown));
            }
        } else if !is_reached {
            // The limit may date from a peak long ago.
            let least = if demand.is_congested {
                used + 1.0
            } else {
                IDLE_LIMIT.max(2.0 * used)
            };
            self.set(self.limit.min(least));
        } else if let Some(limit) = self.limit_before_useless_cuts(measured, demand) {
            self.base = Some(Base::equal_to(measured));
            self.trial = None;
            self.set(limit);
        } else {
            let deepest = if demand.is_congested {
                0.0
            } else {
                CALM_GRADIENT
            };
            self.cut(used * gradient.max(deepest), demand);
        }
    }

    fn cut(&mut self, limit: f32, demand: Demand) {
        self.set(limit);
        self.stale = demand.in_flight - demand.abandoned;
    }

    /// Returns the former limit if far fewer requests fare no better. Then the service is slow, but not
    /// from load.
    fn limit_before_useless_cuts(&mut self, measured: &Measurement, demand: Demand) -> Option<f32> {
        let first = Trial {
            limit: self.limit.min(measured.peak as f32),
            worst: *measured,
            windows: 0,
        };
        let trial = self.trial.get_or_insert(first);
        if measured.mean < 0.6 * trial.worst.mean
            || measured.failures < trial.worst.failures - 2.0 * FAILURE_SLACK
        {
            *trial = first;
        } else if measured.mean > trial.worst.mean {
            trial.worst = *measured;
        }
        trial.windows += 1;
        let small = (TRIAL_PART * trial.limit).max(MIN_LIMIT as f32);
        // The load of another gate would hide the effect of the cuts.
        let is_alone = demand.fleet_in_flight as f32 <= small
            || (!demand.is_fleet_refusing && trial.windows > MAX_TRIAL_WINDOWS);
        let is_draining = self.departures.patience().is_some() && measured.failures > FAILURE_SLACK;
        let windows = if is_draining {
            DRAINING_TRIAL_WINDOWS
        } else {
            TRIAL_WINDOWS
        };
        (trial.windows > windows && self.limit <= small && is_alone).then_some(trial.limit)
    }

    fn set(&mut self, limit: f32) {
        let least = if self.is_hurried() { 1 } else { MIN_LIMIT };
        self.limit = limit.clamp(least as f32, MAX_LIMIT as f32);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the limit after 10 s in which it is always reached, and all requests have one outcome.
    fn after(limit: &mut AdaptiveLimit, outcome: Completion, second: u32) -> u32 {
        for tick in 10 * second..10 * second + 100 {
            let demand = Demand {
                in_flight: limit.value(),
                abandoned: 0,
                is_congested: true,
                is_fleet_refusing: false,
                fleet_in_flight: 0,
            };
            limit.note_in_flight(demand.in_flight);
            let ended = Ended {
                outcome,
                customer: 0,
                waited: Duration::ZERO,
                latency: TICK,
            };
            (0..demand.in_flight).for_each(|_| limit.record(&ended, TICK * tick));
            limit.tick(demand, TICK * (tick + 1));
        }
        limit.value()
    }

    #[test]
    fn slow_errors_reopen_a_closed_limit_within_a_bound() {
        let mut limit = AdaptiveLimit::new();
        assert_eq!(after(&mut limit, Completion::Overloaded, 0), MIN_LIMIT);
        assert_eq!(after(&mut limit, Completion::Failed, 10), 256);
    }
}
