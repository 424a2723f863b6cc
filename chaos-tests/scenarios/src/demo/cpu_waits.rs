//! The time for which daemons were ready to run, but had no processor.
//!
//! The pace of the senders does not show this: they catch up after short waits, and may run on another processor.
//! The lab's priority does not prevent it either, since Linux divides the processors between sessions first.

use std::{collections::VecDeque, fs, time::Duration};

use crate::clock;

/// The span in which a daemon's waits add up.
const WINDOW: Duration = Duration::from_secs(1);

/// The waits of some daemons' main threads, as the kernel's scheduler counts them.
#[derive(Debug)]
pub(super) struct CpuWaits {
    daemons: Vec<(u32, Readings)>,
    /// The longest time that one daemon has waited within a [`WINDOW`].
    pub(super) longest: Duration,
}

impl CpuWaits {
    pub(super) fn of(pids: impl Iterator<Item = u32>) -> Self {
        let mut waits = Self {
            daemons: pids.map(|pid| (pid, Readings::default())).collect(),
            longest: Duration::ZERO,
        };
        waits.read();
        waits
    }

    /// Reads the waits of the daemons that still run. Call it several times in each [`WINDOW`].
    pub(super) fn read(&mut self) {
        let now = clock::boot_time();
        for (pid, readings) in &mut self.daemons {
            if let Some(total) = total_wait(*pid) {
                self.longest = self.longest.max(readings.add(now, total));
            }
        }
    }
}

fn total_wait(pid: u32) -> Option<Duration> {
    let statistics = fs::read_to_string(format!("/proc/{pid}/schedstat")).ok()?;
    let wait_ns = statistics.split(' ').nth(1)?.parse().ok()?;
    Some(Duration::from_nanos(wait_ns))
}

/// The times and total waits of the readings in the last [`WINDOW`].
#[derive(Debug, Default)]
struct Readings(VecDeque<(Duration, Duration)>);

impl Readings {
    /// Adds a reading, and returns the wait since the oldest one.
    fn add(&mut self, now: Duration, total: Duration) -> Duration {
        let before = self.0.front().map_or(total, |(_, total)| *total);
        self.0.retain(|(at, _)| now - *at < WINDOW);
        self.0.push_back((now, total));
        total.saturating_sub(before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_add_up_within_a_second_or_since_the_last_reading() {
        let ms = Duration::from_millis;
        let mut readings = Readings::default();
        for (now, total, expected) in [
            (0, 900, 0),
            (500, 960, 60),
            (1_000, 1_020, 120),
            (1_500, 1_020, 60),
            (2_000, 1_020, 0),
            (5_000, 3_020, 2_000),
        ] {
            assert_eq!(readings.add(ms(now), ms(total)), ms(expected), "{now}");
        }
    }
}
