//! Suspension of the youngest allowances while protected traffic nears the host's share.
//!
//! This defeats a flood whose sources were learned while they were slow.

use crate::{
    arena::Id,
    pressure::Interval,
    regulator::Step,
    store::{Fill, Kernel, Store},
};

/// The suspension of a source whose bucket has been full for this long removes no traffic.
const IDLE_NS: i64 = 1_000_000_000;

/// Maximum number of entries that a tick suspends or restores. Later ticks continue.
pub(crate) const MAX_CHANGES: usize = 16_384;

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
