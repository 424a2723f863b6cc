//! The leader's observations of one member: the delay of its responses and reports, and the lead of its clock.

use core::time::Duration;

use weir_model::{Nanos, health::HostHealth, message::Report};

/// The delay beyond the usual one from which a response is late. TCP repeats a lost packet after at least 200 ms.
const LATE_AFTER: Duration = Duration::from_millis(200);
/// The delay from which a response is late if the member has reported twice meanwhile, and so has not paused.
const LATE_WHILE_RUNNING_AFTER: Duration = Duration::from_millis(100);
/// The delay on its way from which a report is late. A pause of the leader that causes it also delays a tick.
const HELD_UP_AFTER: Duration = Duration::from_millis(120);
/// The further delay from which a response counts twice. One long wait counts no more, since a pause looks the same.
const VERY_LATE_AFTER: Duration = Duration::from_secs(1);
/// The time after which a wait counts once more, while the member's reports show that it has not paused.
const LATE_AGAIN_AFTER: Duration = Duration::from_millis(400);
/// The number of late responses that a healthy member may have.
pub(crate) const CHANCE_DELAYS: usize = 1;
/// The number of recent late responses that make a host lossy.
const MAX_LATE_RESPONSES: usize = 5;
/// The number of late responses that make a former leader lossy if it has doubted its link. One pause causes fewer.
const LATE_RESPONSES_AFTER_DOUBT: usize = 3;
/// The time for which the quickest report sets the difference of two boot clocks. Slower ones were delayed.
const LAG_PERIOD: Duration = Duration::from_secs(5);

/// See the [module](self).
#[derive(Clone, Debug, Default)]
pub(crate) struct Condition {
    /// The health in its latest report.
    pub(crate) health: HostHealth,
    /// The time of the first proposal since its last response, and the number of times that this wait has counted.
    awaited: Option<(Nanos, u8)>,
    /// The arrival of its latest report.
    reported_at: Nanos,
    /// True from enough recent late responses until chance explains those that remain.
    pub(crate) is_often_late: bool,
    /// The shortest time that it has taken to respond.
    quickest: Option<Duration>,
    /// The times at which its latest late responses were due, oldest first.
    late: [Option<Nanos>; MAX_LATE_RESPONSES],
    /// The least lead of the leader's clock over its timestamps in milliseconds, in the previous and in this period.
    lags: [Option<i64>; 2],
    lag_period_start: Nanos,
}

impl Condition {
    /// Records a report. The leader has run without a pause for the time `attentive`.
    pub(crate) fn record_report(&mut self, report: &Report, attentive: Duration, now: Nanos) {
        let previous = core::mem::replace(&mut self.reported_at, now);
        self.health = report.health;
        if now - self.lag_period_start >= LAG_PERIOD {
            (self.lags, self.lag_period_start) = ([self.lags[1], None], now);
        }
        let lag = (now.0 / 1_000_000) as i64 - (report.timestamp.at.0 / 1_000_000) as i64;
        self.lags[1] = Some(self.lags[1].map_or(lag, |least| least.min(lag)));
        let delay_ms = self.lag_ms().map_or(0, |least| lag.abs_diff(least));
        if Duration::from_millis(delay_ms).min(attentive) > HELD_UP_AFTER {
            self.count_once(now);
        }
        if let Some(((since, counted @ 0), quickest)) = self.awaited.as_mut().zip(self.quickest)
            && previous > *since + quickest
            && (now - (*since + quickest)).min(attentive) >= LATE_WHILE_RUNNING_AFTER
        {
            *counted = 1;
            self.count_once(now);
        }
    }

    /// Counts a late message, unless the same lost packet may have counted already.
    fn count_once(&mut self, now: Nanos) {
        if self.late[MAX_LATE_RESPONSES - 1].is_none_or(|last| now - last > HELD_UP_AFTER) {
            self.count(now);
        }
    }

    fn count(&mut self, now: Nanos) {
        self.late.rotate_left(1);
        self.late[MAX_LATE_RESPONSES - 1] = Some(now);
    }

    pub(crate) fn record_proposal(&mut self, now: Nanos) {
        self.awaited.get_or_insert((now, 0));
    }

    pub(crate) fn record_response(&mut self, now: Nanos) {
        if let Some((since, _)) = self.awaited.take() {
            self.quickest = Some(
                self.quickest
                    .map_or(now - since, |least| least.min(now - since)),
            );
        }
    }

    /// Counts a response that is overdue. With `is_excused` the leader itself was held up, and it does not count.
    pub(crate) fn check_response(&mut self, is_excused: bool, now: Nanos) {
        let Some(((since, counted), quickest)) = self.awaited.as_mut().zip(self.quickest) else {
            return;
        };
        let delay = (now - *since).saturating_sub(quickest);
        let while_running = (self.reported_at - *since)
            .saturating_sub(quickest)
            .as_millis()
            / LATE_AGAIN_AFTER.as_millis();
        let due = u8::from(delay > LATE_AFTER)
            + u8::from(delay > VERY_LATE_AFTER)
            + while_running.min(MAX_LATE_RESPONSES as u128) as u8;
        if is_excused {
            *counted = u8::MAX;
        } else if *counted < due {
            *counted += 1;
            self.count(now);
        }
    }

    /// Judges the late responses within a time, and returns their number.
    pub(crate) fn judge(&mut self, within: Duration, now: Nanos) -> usize {
        let late = self.late_responses(within, now);
        self.is_often_late = late == MAX_LATE_RESPONSES
            || (self.health.has_doubted_its_link && late >= LATE_RESPONSES_AFTER_DOUBT)
            || (self.is_often_late && late > CHANCE_DELAYS);
        late
    }

    /// Returns the number of late responses within a time, at most [`MAX_LATE_RESPONSES`].
    pub(crate) fn late_responses(&self, within: Duration, now: Nanos) -> usize {
        self.late
            .iter()
            .flatten()
            .filter(|at| now - **at <= within)
            .count()
    }

    /// Returns the time for which a proposal has been without a response.
    pub(crate) fn wait(&self, now: Nanos) -> Duration {
        self.awaited
            .map_or(Duration::ZERO, |(since, _)| now - since)
    }

    /// Returns the lead of the leader's clock over the member's boot clock, in milliseconds.
    pub(crate) fn lag_ms(&self) -> Option<i64> {
        self.lags.into_iter().flatten().min()
    }

    /// Returns the member's wall clock at the zero of the leader's clock, in milliseconds since 1970.
    pub(crate) fn wall_clock_ms(&self) -> Option<i64> {
        Some(self.health.boot_unix_ms?.saturating_sub(self.lag_ms()?))
    }
}
