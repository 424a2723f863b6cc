//! The clocks of the counters. A wrong wall clock would end windows early, so the fleet's median replaces it.

use std::{
    sync::atomic::{AtomicI64, Ordering::Relaxed},
    time::Duration,
};

use nix::time::ClockId;
use weir_gate_core::Time;
use weir_model::health::{FleetClock, boot_unix_ms};
use weir_proto::gate::v1::Host;
use weir_system::unix_time;

/// The value of [`MEDIAN`] while there is none.
const NO_MEDIAN: i64 = i64::MIN;

/// The median of the fleet's wall clocks at the zero of the boot clock, in milliseconds since 1970.
static MEDIAN: AtomicI64 = AtomicI64::new(NO_MEDIAN);

pub(crate) fn now() -> Time {
    let monotonic = ClockId::CLOCK_BOOTTIME
        .now()
        .expect("Linux has a boot clock")
        .into();
    let own = unix_time();
    let unix = match MEDIAN.load(Relaxed) {
        NO_MEDIAN => own,
        median => FleetClock::Median(median).corrected(own, monotonic),
    };
    Time { monotonic, unix }
}

/// Sets the median of a lease.
pub(crate) fn set_median(boot_unix_ms: Option<i64>) {
    MEDIAN.store(boot_unix_ms.unwrap_or(NO_MEDIAN), Relaxed);
}

/// Takes the median from a message of the node, if that has one.
pub(crate) fn follow_node(host: &Host) {
    if let Some(median) = host.median_unix_ms {
        set_median(Some(boot_unix_ms(
            Duration::from_millis(median),
            now().monotonic,
        )));
    }
}
