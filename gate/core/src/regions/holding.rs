//! This region's tokens of one key.

use core::time::Duration;

use crate::{
    limit::{Charge, Limit},
    loan_role::{Demand, Notice},
    table::Table,
    time::Time,
    window::Window,
};

/// The state of a worldwide counter at its owner.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Holding {
    /// The key with this region's numbers, and zero hits.
    pub(crate) own: Charge,
    /// The key with the whole numbers, and zero hits.
    pub(crate) whole: Charge,
    /// The tokens that are left, rounded down. A debt is negative.
    pub(crate) tokens: i64,
    /// The tokens that fit into the counter, rounded down.
    pub(crate) lack: u32,
    /// The end of the window, in seconds since the Unix epoch; 0 for a bucket.
    pub(crate) window_end_s: u64,
    /// The wall time of the reading.
    pub(crate) unix: Duration,
}

impl Holding {
    /// Reads the counter of a charge, whose numbers are `own` under the owner's portion.
    pub(crate) fn read(charge: Charge, own: Limit, table: &Table, now: Time) -> Self {
        let charge = charge.with_hits(0);
        let own = Charge {
            limit: own,
            ..charge
        };
        let outcome = table.read(own, now);
        let is_window = own.limit.is_window();
        // The count of a bucket is rounded up.
        let lack = outcome.before.saturating_sub((!is_window).into());
        Self {
            own,
            unix: now.unix,
            whole: charge.whole(),
            tokens: i64::from(own.limit.size()).saturating_sub_unsigned(outcome.before),
            lack: lack.try_into().unwrap_or(u32::MAX),
            window_end_s: match is_window {
                true => now.unix.saturating_add(outcome.reset).as_secs(),
                false => 0,
            },
        }
    }

    /// Returns this region's part of the quota or burst.
    pub(crate) fn part(&self) -> i64 {
        self.own.limit.size().into()
    }

    /// Returns the quota or burst of all regions together.
    pub(crate) fn whole_size(&self) -> i64 {
        self.whole.limit.size().into()
    }

    /// Returns the most tokens that a region with this part can have. A running window keeps the parts of an earlier record.
    pub(crate) fn most_of(&self, part: i64) -> i64 {
        match self.own.limit.is_window() {
            true => self.whole_size(),
            false => part,
        }
    }

    /// Returns true for a bucket, and if another region's window with this end is the same at the time `unix`. The ends
    /// differ if only one of both counters has followed a change of the calendar.
    pub(crate) fn shares_window(&self, end_s: u64, unix: Duration) -> bool {
        let window = |end_s| Window {
            end_s,
            ..Window::default()
        };
        !self.own.limit.is_window() || window(self.window_end_s).is_same_as(window(end_s), unix)
    }

    /// Returns this region's state for a notice. To a release that knows no notices it is that of an unused key.
    pub(crate) fn notice(&self, notice: Notice) -> Demand {
        Demand {
            tokens: self.part(),
            window_end_s: self.window_end_s,
            unix_s: self.unix.as_secs(),
            notice: Some(notice),
            ..Demand::default()
        }
    }

    /// Returns the time in which each region's bucket fills; `None` for a quota.
    pub(crate) fn fill_time(&self) -> Option<Duration> {
        self.whole.limit.refill_time(self.whole.limit.capacity())
    }

    /// Returns the tokens that `part` of the burst regains in a time, rounded down.
    pub(crate) fn refill(&self, part: i64, time: Duration) -> i64 {
        let refilled = self.fill_time().map_or(0, |fill| {
            u128::from(part.unsigned_abs()) * time.as_nanos() / fill.as_nanos().max(1)
        });
        refilled.try_into().unwrap_or(i64::MAX)
    }
}
