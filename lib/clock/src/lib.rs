//! The [`FleetClock`] of this process. Until [`start`] it is the host's wall clock, as in all programs without a fleet.
#![forbid(unsafe_code)]

mod saved;

use std::{
    path::Path,
    sync::{
        LazyLock,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use nix::time::ClockId;
use tokio::sync::watch;
use weir_model::{
    clock::{FleetClock, FleetTime},
    time::millis,
};
use weir_system::unix_time;

/// The value of [`CORRECTION`] while the clock has no number.
const NO_CORRECTION: i64 = i64::MIN;

/// The clock. Its receivers are only woken by a change that is worth a write.
static CLOCK: LazyLock<watch::Sender<FleetClock>> =
    LazyLock::new(|| watch::Sender::new(FleetClock::Own));
/// The number in [`CLOCK`], which requests read without a lock.
static CORRECTION: AtomicI64 = AtomicI64::new(NO_CORRECTION);

/// Continues the clock in the state directory of a process in a fleet, and keeps that file up to date. Call it in the
/// event loop, before any data with an end is read.
pub fn start(state_dir: &Path) {
    let file = saved::File::new(state_dir);
    let saved = file.read();
    let changes = CLOCK.subscribe();
    change(|_| saved);
    tokio::spawn(file.keep(changes));
}

/// Takes news from the leader, the node or a file. See [`FleetClock::followed_by`].
pub fn follow(news: FleetClock) {
    change(|clock| clock.followed_by(news, unix_time(), boot_time()));
}

fn change(next: impl FnOnce(FleetClock) -> FleetClock) {
    CLOCK.send_if_modified(|clock| {
        let before = std::mem::replace(clock, next(*clock));
        let correction = match *clock {
            FleetClock::Median(number) | FleetClock::Estimate(number) => number,
            FleetClock::Own | FleetClock::Unknown => NO_CORRECTION,
        };
        CORRECTION.store(correction, Relaxed);
        saved::differs(before, *clock)
    });
}

/// Returns the present source of the time.
#[must_use]
pub fn source() -> FleetClock {
    *CLOCK.borrow()
}

/// Returns the time since the host's boot, suspended time included.
///
/// # Panics
///
/// If the kernel has no such clock.
#[must_use]
#[inline]
pub fn boot_time() -> Duration {
    ClockId::CLOCK_BOOTTIME
        .now()
        .expect("Linux has a boot clock")
        .into()
}

/// Returns the time for changes that last, or that reach other hosts.
#[must_use]
pub fn read() -> FleetTime {
    source().read(unix_time(), boot_time())
}

/// Returns [`FleetTime::passed`] in milliseconds since 1970.
#[must_use]
pub fn passed_ms() -> u64 {
    millis(read().passed())
}

/// Returns [`FleetTime::latest`] in milliseconds since 1970.
#[must_use]
pub fn latest_ms() -> u64 {
    millis(read().latest())
}

/// Returns the time from which new ends count, in milliseconds since 1970: the one by which this host will end them, or
/// its wall clock if that is later and the fleet's time is unknown.
#[must_use]
pub fn start_ms() -> u64 {
    match read() {
        FleetTime::Known(_) => corrected_ms(),
        unknown @ FleetTime::Unknown { .. } => millis(unknown.latest()),
    }
}

/// Returns the time since 1970 by which this host decides about packets and requests. `boot` returns [`boot_time`].
#[must_use]
#[inline]
pub fn corrected(boot: impl FnOnce() -> Duration) -> Duration {
    let own = unix_time();
    match CORRECTION.load(Relaxed) {
        NO_CORRECTION => own,
        // An estimate corrects a clock as a median does.
        number => FleetClock::Median(number).corrected(own, boot()),
    }
}

/// Returns [`corrected`] in milliseconds.
#[must_use]
#[inline]
pub fn corrected_ms() -> u64 {
    millis(corrected(boot_time))
}
