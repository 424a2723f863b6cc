//! The control loop that chooses the rate which `seniority` suspends or restores in a tick.

use core::time::Duration;

use crate::pressure::{Interval, MAX_HOLD};

/// Entries are suspended while protected traffic exceeds this part of the share.
const SUSPEND_ABOVE: f64 = 0.9;
/// Entries are restored while protected traffic is below this part of the share.
const RESTORE_BELOW: f64 = 0.8;
/// A tick suspends at most this part of the share. Sources with full buckets briefly exceed their allowances, so
/// the excess overstates what has to go.
const MAX_SUSPENDED: f64 = 0.25;
/// A tick restores this part of the gap.
const RESTORED: f64 = 0.25;
/// Weight of the last tick in the smoothed rate of protected traffic.
const SMOOTHING: f64 = 0.3;
/// A suspension within this time after a restoration shows that the restored entry was too large.
const FAILURE_WINDOW: Duration = Duration::from_millis(500);
/// Time without restorations after such a failure, since each attempt costs older sources some packets.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);

/// The state of the control loop of one limit.
#[derive(Debug, Default)]
pub(crate) struct Regulator {
    /// Protected tokens per second in the last few ticks.
    smoothed: f64,
    /// Tokens per second that may be restored. They add up until they cover the next entry.
    credit: f64,
    /// Time since the last overloaded tick.
    quiet: Duration,
    /// The rest of the failure window.
    on_trial: Duration,
    /// The rest of the pause after a failure.
    pause: Duration,
}

/// The change of a tick. Amounts are in tokens per second.
pub(crate) enum Step {
    Suspend(f64),
    Restore(f64),
    RestoreAll,
    Keep,
}

impl Regulator {
    pub(crate) fn next_step(&mut self, interval: Interval, share: f64) -> Step {
        self.on_trial = self.on_trial.saturating_sub(interval.length);
        self.pause = self.pause.saturating_sub(interval.length);
        if !interval.is_overloaded {
            // The gaps of a pulsing flood restore nothing, or each pulse would find its sources protected.
            self.quiet = self.quiet.saturating_add(interval.length);
            return match self.quiet >= MAX_HOLD {
                true => Step::RestoreAll,
                false => Step::Keep,
            };
        }
        self.quiet = Duration::ZERO;
        let latest = interval.protected_rate;
        self.smoothed += (latest - self.smoothed) * SMOOTHING;
        // Both rates have to agree: the latest one is noisy, and the smoothed one lags.
        let excess = latest.min(self.smoothed) - share * SUSPEND_ABOVE;
        let gap = share * RESTORE_BELOW - latest.max(self.smoothed);
        if excess > 0.0 {
            self.credit = 0.0;
            if !self.on_trial.is_zero() {
                self.pause = FAILURE_PAUSE;
            }
            Step::Suspend(excess.min(share * MAX_SUSPENDED))
        } else if gap > 0.0 && self.pause.is_zero() {
            Step::Restore(self.credit + gap * RESTORED)
        } else {
            Step::Keep
        }
    }

    /// Returns the tokens per second by which protected traffic may grow before restorations end.
    pub(crate) fn gap(&self, share: f64) -> f64 {
        share * RESTORE_BELOW - self.smoothed
    }

    /// Notes the restoration of an entry that is larger than the gap.
    pub(crate) const fn begin_trial(&mut self) {
        self.on_trial = FAILURE_WINDOW;
    }

    /// Keeps the unused part of a [`Step::Restore`] for the next one.
    pub(crate) const fn keep_credit(&mut self, credit: f64) {
        self.credit = credit;
    }
}
