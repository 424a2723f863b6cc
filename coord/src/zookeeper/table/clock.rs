//! The time by which a writer drops rows for all hosts. Its own wall clock may be wrong.

use std::time::{Duration, Instant};

use weir_model::{
    health::{FleetClock, MAX_CLOCK_SKEW},
    time::millis,
};

/// A [`FleetClock`] that runs on by itself.
#[derive(Clone, Copy, Debug)]
pub(in crate::zookeeper) enum RowClock {
    Own,
    Unknown,
    /// The median at an instant, as a time since 1970.
    Median(Duration, Instant),
}

impl RowClock {
    pub(in crate::zookeeper) fn new(clock: FleetClock, boot: Duration) -> Self {
        match clock.median_at(boot) {
            Some(median) => Self::Median(median, Instant::now()),
            None if clock == FleetClock::Own => Self::Own,
            None => Self::Unknown,
        }
    }

    fn median_ms(self) -> Option<u64> {
        match self {
            Self::Median(median, at) => Some(millis(median + at.elapsed())),
            Self::Own | Self::Unknown => None,
        }
    }

    /// Returns the time up to which rows have ended for the fleet, given this host's clock. Without a median, ended
    /// rows stay unless the shard needs their room.
    pub(super) fn ended_until_ms(self, own_ms: u64, needs_room: bool) -> u64 {
        match self {
            Self::Unknown if !needs_room => 0,
            _ => self.median_ms().map_or(own_ms, |median| median.min(own_ms)),
        }
    }

    /// Returns the reason why this host must not store a row with an end, if its clock is wrong.
    pub(super) fn refusal(self, own_ms: u64) -> Option<String> {
        let median = self.median_ms()?;
        let error = Duration::from_millis(median.abs_diff(own_ms));
        let side = if own_ms > median {
            "ahead of"
        } else {
            "behind"
        };
        (error > MAX_CLOCK_SKEW).then(|| {
            format!("this host's clock is {} s {side} the fleet's, so the end would be wrong; correct it, or use another host", error.as_secs())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    #[test]
    fn a_wrong_clock_drops_no_row_and_stores_no_end() {
        let clock = RowClock::new(FleetClock::Median(DAY_MS as i64), Duration::ZERO);
        assert!(clock.ended_until_ms(3 * DAY_MS, true) < 2 * DAY_MS);
        assert_eq!(clock.ended_until_ms(5, true), 5);
        assert!(clock.refusal(3 * DAY_MS).unwrap().contains("ahead of"));
        assert!(clock.refusal(5).unwrap().contains("behind"));
    }

    #[test]
    fn without_a_median_ended_rows_stay_unless_their_room_is_needed() {
        assert_eq!(RowClock::Unknown.ended_until_ms(DAY_MS, false), 0);
        assert_eq!(RowClock::Unknown.ended_until_ms(DAY_MS, true), DAY_MS);
        assert_eq!(RowClock::Own.ended_until_ms(DAY_MS, false), DAY_MS);
        assert_eq!(RowClock::Unknown.refusal(DAY_MS), None);
    }
}
