//! The limit of the demonstration.

use crate::{
    fleet::{Timing, plan::LIMITED_PORT},
    oracle::Budget,
    stage::LimitUnderTest,
};

/// Rate of the strict limit for the whole fleet, in packets per second.
pub(super) const RATE: f64 = 30_000.0;
/// Burst of the limit: the default, a tenth of a second of rate.
const BURST: f64 = RATE / 10.0;
/// Floor of each host, as a part of the rate.
const FLOOR: f64 = 0.005;

/// Returns the strict limit of the demonstration for the oracle.
pub(super) fn limit() -> LimitUnderTest {
    LimitUnderTest {
        budget: Budget {
            rate: RATE,
            burst: BURST,
            drift: Timing::DRIFT,
        },
        floor: RATE * FLOOR,
    }
}

/// Returns the same limit as a limits file.
pub(super) fn limits_file() -> String {
    format!(
        "version = 1\n\n[[limit]]\nname  = \"demo\"\nproto = \"udp\"\nports = [{LIMITED_PORT}]\n\
         rate  = \"{} packets/s\"\nburst = \"{} packets\"\nfloor = \"{}%\"\npromise = \"strict\"\n",
        RATE as u64,
        BURST as u64,
        FLOOR * 100.0,
    )
}

/// Returns the limits file for the flood.
pub(super) fn preferring_limits_file() -> String {
    limits_file() + "prefer = \"known\"\n"
}
