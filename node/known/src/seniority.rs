//! Suspension of the youngest allowances while protected traffic nears the host's share.
//!
//! This defeats a flood whose sources were learned while they were slow.

use core::time::Duration;

use crate::{
    arena::Id,
    pressure::{Interval, MAX_HOLD},
    store::{Fill, Kernel, Store},
};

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
/// The suspension of a source whose bucket has been full for this long removes no traffic.
const IDLE_NS: i64 = 1_000_000_000;

/// Maximum number of entries that a tick suspends or restores. Later ticks continue.
pub(crate) const MAX_CHANGES: usize = 16_384;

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
enum Step {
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

/// Suspends or restores entries of a limit after a tick. Each takes one of `changes`.
pub(crate) fn regulate(
    store: &mut Store,
    limit: Id,
    interval: Interval,
    changes: &mut usize,
    kernel: Kernel,
) {
    let share = store.limits[limit].share;
    match store.limits[limit].regulator.next_step(interval, share) {
        Step::Suspend(rate) => suspend(store, limit, rate, changes, kernel),
        Step::Restore(rate) => restore(store, limit, rate, changes, kernel),
        Step::RestoreAll => {
            while *changes > 0
                && let Some(entry) = store.restore(limit)
            {
                *changes -= 1;
                store.publish(entry.source, Fill::Full, kernel);
            }
        }
        Step::Keep => {}
    }
}

fn suspend(store: &mut Store, limit: Id, mut rate: f64, changes: &mut usize, kernel: Kernel) {
    while rate > 0.0
        && *changes > 0
        && let Some(entry) = store.suspend(limit)
    {
        *changes -= 1;
        if store.idle_ns(entry.source, kernel) < IDLE_NS {
            rate -= store.added_rate(&entry);
        }
        store.publish(entry.source, Fill::Empty, kernel);
    }
}

fn restore(store: &mut Store, limit: Id, mut credit: f64, changes: &mut usize, kernel: Kernel) {
    let gap = store.limits[limit].regulator.gap(store.limits[limit].share);
    let mut kept = 0.0;
    while *changes > 0
        && let Some(next) = store.limits[limit].queue.first_suspended()
    {
        let entry = store.entries()[next];
        let rate = store.added_rate(&entry);
        if rate > credit {
            kept = credit;
            break;
        }
        credit -= rate;
        *changes -= 1;
        store.restore(limit);
        store.publish(entry.source, Fill::Empty, kernel);
        if rate > gap {
            store.limits[limit].regulator.begin_trial();
        }
    }
    store.limits[limit].regulator.keep_credit(kept);
}
