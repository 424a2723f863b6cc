//! The bins of latencies: eight for each doubling, from 0.1 ms to 105 s.

use core::{f64::consts::LN_2, time::Duration};

/// Number of bins. The first and the last also count the latencies beyond them.
pub const BINS: usize = 160;
/// The lower edge of the first bin.
const SHORTEST_SECONDS: f64 = 1e-4;
/// The width of a bin, as a natural logarithm.
const WIDTH: f64 = LN_2 / 8.0;

/// Returns the bin of a latency.
pub(crate) fn bin_of(latency: Duration) -> usize {
    let position = libm::log(latency.as_secs_f64() / SHORTEST_SECONDS) / WIDTH;
    (position as usize).min(BINS - 1)
}
