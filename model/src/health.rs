//! The condition of hosts and gates, as they report it to the leader.

use alloc::{collections::BTreeMap, string::String};
use core::time::Duration;

use crate::exposition::{Exposition, Kind};

/// The assumed bound on the difference of two hosts' wall clocks. A clock that is further from the median is wrong.
pub const MAX_CLOCK_SKEW: Duration = Duration::from_secs(2);

/// The fewest clocks of which a median shows the wrong one.
pub const MIN_COMPARED_CLOCKS: usize = 3;

/// The condition of a node's host. It changes rarely, so that most reports leave it out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HostHealth {
    /// Its wall clock at the zero of its boot clock, in milliseconds since 1970. Older releases send none.
    pub boot_unix_ms: Option<i64>,
    /// A hash of its address, which tells it from a copy with the same identity; 0 from older releases.
    pub machine: u64,
    /// True if writes to its state directory fail, hang or are slow.
    pub has_bad_disk: bool,
    /// True if it has just given up its term, because most members responded late.
    pub has_doubted_its_link: bool,
    /// True if the daemon has rejected the latest edit of a file that it follows.
    pub has_rejected_file: bool,
    /// The condition of the daemon's process.
    pub process: ProcessHealth,
}

/// The condition of a gate, beside that of its disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct GateHealth {
    /// True if its latest writes took so long that strict requests would time out.
    pub has_slow_disk: bool,
    /// True if it was sick within the last minute.
    pub is_recovering: bool,
    /// The condition of its process.
    pub process: ProcessHealth,
}

/// The facts that nodes and gates report alike.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ProcessHealth {
    /// True if its log is not being read.
    pub has_blocked_log: bool,
    /// The earliest end of the certificates that it has loaded, in seconds since 1970.
    pub certificate_end_s: Option<u64>,
}

/// Adds the files that a process follows to its metrics, if there are any. A rejected one has `true`.
pub fn write_followed_files(files: &BTreeMap<String, bool>, page: &mut Exposition) {
    if files.is_empty() {
        return;
    }
    let help = "1 while the latest edit of a followed file cannot be used.";
    let mut family = page.family("weir_file_rejected", Kind::Gauge, help);
    for (file, is_rejected) in files {
        family.sample(&[("file", file)], u8::from(*is_rejected));
    }
}

/// The wall clock by which a host may drop data that other hosts need too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FleetClock {
    /// The host's own clock, since the fleet has too few members for a median.
    #[default]
    Own,
    /// None, since no leader has sent a median lately.
    Unknown,
    /// The median of the members' clocks at the zero of this host's boot clock, in milliseconds since 1970.
    Median(i64),
}

impl FleetClock {
    /// Returns the median at a reading of the boot clock, as a time since 1970.
    #[must_use]
    pub fn median_at(self, boot: Duration) -> Option<Duration> {
        let Self::Median(boot_unix_ms) = self else {
            return None;
        };
        let at_boot = Duration::from_millis(boot_unix_ms.unsigned_abs());
        match boot_unix_ms {
            0.. => boot.checked_add(at_boot),
            _ => boot.checked_sub(at_boot),
        }
    }

    /// Returns the host's wall clock `own`, or the median if that clock is wrong.
    #[must_use]
    pub fn corrected(self, own: Duration, boot: Duration) -> Duration {
        let median = self.median_at(boot);
        median
            .filter(|median| median.abs_diff(own) > MAX_CLOCK_SKEW)
            .unwrap_or(own)
    }
}

/// Returns a wall clock at the zero of the boot clock, in milliseconds since 1970.
#[must_use]
pub fn boot_unix_ms(unix: Duration, boot: Duration) -> i64 {
    (unix.as_millis() as i64).saturating_sub(boot.as_millis() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wrong_clock_is_replaced_by_the_median() {
        let seconds = Duration::from_secs;
        let clock = FleetClock::Median(boot_unix_ms(seconds(1_000), seconds(10)));
        for (own, used) in [
            (1_005, 1_005),
            (1_007, 1_007),
            (1_008, 1_005),
            (1_002, 1_005),
            (200_000, 1_005),
        ] {
            assert_eq!(clock.corrected(seconds(own), seconds(15)), seconds(used));
        }
        assert_eq!(
            FleetClock::Unknown.corrected(seconds(7), seconds(15)),
            seconds(7)
        );
    }
}
