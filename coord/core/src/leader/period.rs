//! The period of reports and plans: one tick, or several while the leader's thread is busy.
//!
//! A period takes about the same work whatever its length, so a longer one lowers the load. A busy
//! leader takes the longest one at once: its queue of reports grows, and delays the answers without
//! which it has to step down. Then it halves the period while the load permits that for a while.
//! Otherwise the period would change again and again under a steady load.

use core::time::Duration;

use weir_model::Nanos;

use crate::timing::Timing;

/// The number of periods over which the load is averaged, so that a single slow plan has no effect.
const PERIODS_PER_WINDOW: u32 = 10;
/// The load, in percent of a core, above which the longest period begins.
const MAX_LOAD: u128 = 80;
/// The period is halved if the load would stay below this. So a leader that needs at most 60 ms in a
/// tick of 100 ms keeps that tick.
const LOW_LOAD: u128 = 60;
/// The number of consecutive windows with a low load after which the period is halved.
const QUIET_WINDOWS: u8 = 3;

/// The current period, and the load that decides about the next one.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Period {
    /// The configured durations.
    pub(crate) configured: Timing,
    /// The length in ticks.
    pub(crate) ticks: u32,
    /// The time of the latest tick that made a plan, in a long period.
    planned_at: Nanos,
    window_start: Nanos,
    /// The leader's processor time in this window.
    work: Duration,
    quiet_windows: u8,
}

impl Period {
    /// Begins with the period of the previous leader, since the load is likely the same.
    pub(crate) fn new(configured: Timing, previous: Option<Duration>) -> Self {
        let previous = previous.map_or(1, |previous| configured.ticks_in(previous));
        Self {
            configured,
            ticks: previous.clamp(1, configured.max_period_ticks()),
            planned_at: Nanos::ZERO,
            window_start: Nanos::ZERO,
            work: Duration::ZERO,
            quiet_windows: 0,
        }
    }

    /// Returns the time between two plans.
    pub(crate) fn length(&self) -> Duration {
        self.configured.tick * self.ticks
    }

    /// Records the leader's processor time since the previous tick, which may change the period.
    pub(crate) fn record(&mut self, work: Duration, now: Nanos) {
        // An idle leader keeps its state, or the explorer would count each instant as another state.
        if work.is_zero() && self.work.is_zero() && !self.is_long() {
            return;
        }
        self.work = self.work.saturating_add(work);
        let window = self.length() * PERIODS_PER_WINDOW;
        let elapsed = (now - self.window_start).max(window);
        let load = self.work.as_nanos() * 100 / elapsed.as_nanos();
        let is_busy = load > MAX_LOAD;
        // A busy leader does not wait for the end of the window: its answers are late.
        if now - self.window_start < window && !is_busy {
            return;
        }
        let shorter = (self.ticks / 2).max(1);
        let is_quiet = load * u128::from(self.ticks) < LOW_LOAD * u128::from(shorter);
        self.quiet_windows = if is_quiet { self.quiet_windows + 1 } else { 0 };
        if is_busy {
            self.ticks = self.configured.max_period_ticks();
        } else if self.quiet_windows == QUIET_WINDOWS {
            self.ticks = shorter;
            self.quiet_windows = 0;
        }
        self.window_start = now;
        self.work = Duration::ZERO;
    }

    /// Returns true if the period is longer than a tick.
    pub(crate) fn is_long(&self) -> bool {
        self.ticks > 1
    }

    /// Begins the next period, since this tick has made a plan.
    pub(crate) fn begin(&mut self, now: Nanos) {
        if self.is_long() {
            self.planned_at = now;
        }
    }

    /// Returns true if a plan is due in this tick, which may come up to half a tick early.
    pub(crate) fn is_over(&self, now: Nanos) -> bool {
        !self.is_long() || now - self.planned_at + self.configured.tick / 2 >= self.length()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Timing::DEFAULT.tick;

    /// A leader that needs the same work for each plan.
    struct Leader {
        period: Period,
        now: Nanos,
    }

    impl Leader {
        fn new(configured: Timing) -> Self {
            Self {
                period: Period::new(configured, None),
                now: Nanos(1_000_000_000),
            }
        }

        /// Returns the shortest and the longest period in this time.
        fn run(&mut self, seconds: u64, work_ms: u64) -> (Duration, Duration) {
            let end = self.now + Duration::from_secs(seconds);
            let (mut shortest, mut longest) = (Duration::MAX, Duration::ZERO);
            let mut work = Duration::ZERO;
            while self.now < end {
                // Ticks that are due during the work are skipped.
                self.now = self.now + self.period.configured.tick.max(work);
                self.period.record(core::mem::take(&mut work), self.now);
                let length = self.period.length();
                (shortest, longest) = (shortest.min(length), longest.max(length));
                if self.period.is_over(self.now) {
                    self.period.begin(self.now);
                    work = Duration::from_millis(work_ms);
                }
            }
            (shortest, longest)
        }
    }

    #[test]
    fn the_period_follows_the_load_and_returns() {
        for (work_ms, ticks) in [(25, 1), (75, 1), (90, 2), (150, 4), (900, 4)] {
            let mut leader = Leader::new(Timing::DEFAULT);
            leader.run(60, work_ms);
            let settled = TICK * ticks;
            assert_eq!(leader.run(600, work_ms), (settled, settled), "{work_ms} ms");
            leader.run(60, 25);
            assert_eq!(leader.run(60, 25), (TICK, TICK), "after {work_ms} ms");
        }
    }

    #[test]
    fn a_single_slow_plan_does_not_lengthen_the_period() {
        let mut leader = Leader::new(Timing::DEFAULT);
        for _ in 0..20 {
            leader.run(1, 20);
            leader.period.record(Duration::from_millis(250), leader.now);
            assert_eq!(leader.run(2, 20), (TICK, TICK));
        }
    }

    #[test]
    fn a_period_is_at_most_a_fifth_of_the_lease() {
        for (tick_ms, longest_ms) in [(10, 400), (150, 300), (300, 300), (400, 400)] {
            let tick = Duration::from_millis(tick_ms);
            let mut leader = Leader::new(Timing {
                tick,
                ..Timing::DEFAULT
            });
            leader.run(120, 10_000);
            let longest = Duration::from_millis(longest_ms);
            assert_eq!(leader.run(60, 10_000), (longest, longest), "{tick:?}");
        }
    }
}
