//! The bound on preflights that count in no limit of the file.

use std::{
    hash::{BuildHasher as _, RandomState},
    net::IpAddr,
    sync::{LazyLock, Mutex, PoisonError},
    time::{Duration, Instant},
};

use http::StatusCode;
use weir_admission::{Reason, client_network};

use crate::exchange::refusal::ErrorResponse;

/// Maximum number of preflights of one address in a window. Further ones get 429.
const MAX_PREFLIGHTS: u32 = 1_000;
const WINDOW: Duration = Duration::from_secs(1);
/// Number of counters. Addresses share them by a secret hash, so the table is never full.
const COUNTERS: usize = 4_096;

static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
/// The start of each counter's window, and its count.
static WINDOWS: [Mutex<Option<(Instant, u32)>>; COUNTERS] = [const { Mutex::new(None) }; COUNTERS];

/// Counts a preflight, or refuses it.
pub(super) fn count(address: IpAddr, now: Instant) -> Result<(), ErrorResponse> {
    let position = HASHER.hash_one(client_network(address)) as usize % COUNTERS;
    let mut window = WINDOWS[position]
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    window.take_if(|(start, _)| now >= *start + WINDOW);
    let (_, count) = window.get_or_insert((now, 0));
    if *count == MAX_PREFLIGHTS {
        let mut refusal = ErrorResponse::unavailable(Reason::TooManyPreflights, 1);
        refusal.status = StatusCode::TOO_MANY_REQUESTS;
        return Err(refusal);
    }
    *count += 1;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_network_has_a_bound_in_each_window() {
        let now = Instant::now();
        let passes = |network, host, time| {
            count([0x2001, 0xdb8, 0, network, 0, 0, 0, host].into(), time).is_ok()
        };
        assert_eq!(
            (0..2_000).filter(|&host| passes(0, host, now)).count(),
            1_000
        );
        assert!((1..5).any(|network| passes(network, 1, now)));
        assert!(passes(0, 1, now + WINDOW));
    }
}
