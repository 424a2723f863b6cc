//! The time by which a host of a fleet ends windows, bans and overrides. Its own wall clock may be wrong.
//!
//! In this file `own` is a reading of the host's wall clock, as the time since 1970, and `boot` one of its boot clock.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::health::MAX_CLOCK_SKEW;

/// The source of a host's time. The numbers are times at the zero of its boot clock, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FleetClock {
    /// The host's wall clock, since it has no fleet, or one with too few members for a median.
    Own,
    /// The last median of the members' clocks that the host has received since its boot.
    Median(i64),
    /// The time of the last write to a file. It is behind by the time for which the host was off.
    Estimate(i64),
    /// Neither a median nor a file.
    Unknown,
}

/// A reading of a [`FleetClock`]. It has no plain value, so each caller chooses the side on which it may err.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FleetTime {
    /// The fleet's time since 1970.
    Known(Duration),
    /// The host has no median.
    Unknown {
        /// A time that has passed; zero if the host has no file.
        passed: Duration,
        /// The host's wall clock, which no other host has confirmed.
        own: Duration,
    },
}

impl FleetClock {
    /// Returns the clock of a host whose file was last written at the time `written`.
    #[must_use]
    pub fn since(written: Duration, boot: Duration) -> Self {
        match written.is_zero() {
            true => Self::Unknown,
            false => Self::Estimate(boot_unix_ms(written, boot)),
        }
    }

    /// Returns the clock that was saved at the reading `saved_at` of an earlier boot clock.
    #[must_use]
    pub fn after_reboot(self, saved_at: Duration, boot: Duration) -> Self {
        self.at(saved_at)
            .map_or(self, |written| Self::since(written, boot))
    }

    /// Returns the clock after news from the leader, the node or a file. News without a median never replace one.
    #[must_use]
    pub fn followed_by(self, news: Self, own: Duration, boot: Duration) -> Self {
        match (self, news) {
            (_, Self::Own | Self::Median(_)) => news,
            (Self::Estimate(one), Self::Estimate(other)) => Self::Estimate(one.max(other)),
            (Self::Own | Self::Unknown, Self::Estimate(_)) => news,
            // The fleet has just grown, and the wall clock counted until now.
            (Self::Own, Self::Unknown) => Self::since(own, boot),
            (Self::Median(_) | Self::Estimate(_) | Self::Unknown, _) => self,
        }
    }

    /// Returns the time of a median or an estimate.
    #[must_use]
    #[inline]
    pub fn at(self, boot: Duration) -> Option<Duration> {
        let (Self::Median(boot_unix_ms) | Self::Estimate(boot_unix_ms)) = self else {
            return None;
        };
        let at_boot = Duration::from_millis(boot_unix_ms.unsigned_abs());
        match boot_unix_ms {
            0.. => boot.checked_add(at_boot),
            _ => boot.checked_sub(at_boot),
        }
    }

    /// Returns the time by which the host decides about packets and requests: its wall clock, unless that is far from
    /// the median or the estimate.
    #[must_use]
    #[inline]
    pub fn corrected(self, own: Duration, boot: Duration) -> Duration {
        self.at(boot)
            .filter(|time| time.abs_diff(own) > MAX_CLOCK_SKEW)
            .unwrap_or(own)
    }

    /// Returns the time for changes that last, or that reach other hosts.
    #[must_use]
    pub fn read(self, own: Duration, boot: Duration) -> FleetTime {
        match (self, self.at(boot)) {
            (Self::Own, _) => FleetTime::Known(own),
            (Self::Median(_), Some(median)) => FleetTime::Known(median),
            (_, passed) => FleetTime::Unknown {
                passed: passed.unwrap_or_default(),
                own,
            },
        }
    }
}

impl FleetTime {
    /// Returns the time, if it is known.
    #[must_use]
    pub const fn known(self) -> Option<Duration> {
        match self {
            Self::Known(time) => Some(time),
            Self::Unknown { .. } => None,
        }
    }

    /// Returns a time that has passed. Data that has ended by then may be deleted, or left out of a copy.
    #[must_use]
    pub const fn passed(self) -> Duration {
        match self {
            Self::Known(passed) | Self::Unknown { passed, .. } => passed,
        }
    }

    /// Returns the latest time that any clock of the host shows. It suits a start or an end that may be late, but not early.
    #[must_use]
    pub fn latest(self) -> Duration {
        match self {
            Self::Known(time) => time,
            Self::Unknown { passed, own } => passed.max(own),
        }
    }
}

/// Returns a wall clock at the zero of the boot clock, in milliseconds since 1970.
#[must_use]
pub fn boot_unix_ms(unix: Duration, boot: Duration) -> i64 {
    (unix.as_millis() as i64).saturating_sub(boot.as_millis() as i64)
}

#[cfg(test)]
mod tests {
    use super::{FleetClock::*, *};

    const fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn only_a_wrong_clock_is_replaced() {
        for clock in [Median(990_000), Estimate(990_000)] {
            for (own, used) in [
                (1_005, 1_005),
                (1_007, 1_007),
                (1_008, 1_005),
                (1_002, 1_005),
                (200_000, 1_005),
            ] {
                assert_eq!(clock.corrected(seconds(own), seconds(15)), seconds(used));
            }
        }
        for clock in [Own, Unknown] {
            assert_eq!(clock.corrected(seconds(7), seconds(15)), seconds(7));
        }
    }

    #[test]
    fn without_a_median_the_wall_clock_never_counts_as_passed() {
        for (clock, own, known, passed, latest) in [
            (Own, 900, Some(900), 900, 900),
            (Median(100_000), 900, Some(105), 105, 105),
            (Estimate(100_000), 900, None, 105, 900),
            (Estimate(100_000), 1, None, 105, 105),
            (Unknown, 900, None, 0, 900),
        ] {
            let time = clock.read(seconds(own), seconds(5));
            assert_eq!(
                (time.known(), time.passed(), time.latest()),
                (known.map(seconds), seconds(passed), seconds(latest)),
                "{clock:?}"
            );
        }
    }

    #[test]
    fn a_reboot_turns_a_median_into_an_estimate_that_continues_at_the_last_write() {
        for (before, after) in [
            (Median(100_000), Estimate(157_000)),
            (Estimate(100_000), Estimate(157_000)),
            (Own, Own),
            (Unknown, Unknown),
        ] {
            assert_eq!(before.after_reboot(seconds(60), seconds(3)), after);
        }
    }

    #[test]
    fn only_a_median_or_a_small_fleet_replaces_a_median() {
        for (before, news, after) in [
            (Median(5), Unknown, Median(5)),
            (Median(5), Estimate(9), Median(5)),
            (Median(5), Median(1), Median(1)),
            (Median(5), Own, Own),
            (Estimate(5), Unknown, Estimate(5)),
            (Estimate(5), Estimate(1), Estimate(5)),
            (Estimate(5), Estimate(9), Estimate(9)),
            (Estimate(5), Median(1), Median(1)),
            (Unknown, Estimate(1), Estimate(1)),
            (Own, Estimate(1), Estimate(1)),
            (Own, Unknown, Estimate(7_000)),
        ] {
            let found = before.followed_by(news, seconds(10), seconds(3));
            assert_eq!(found, after, "{before:?}, then {news:?}");
        }
    }
}
