//! The events that let a worldwide key exceed its numbers, each by one region's part and for a bounded time.

use std::time::Duration;

use weir_model::{Nanos, regions::Places};

use crate::world::gates::limits::Customer;

/// The time after a commit in which a new owner may begin to count.
const OWNER_REACH: Duration = Duration::from_secs(5);
/// The time in which a reset may still be on its way to the owner, whose process or link may be stalled.
const RESET_REACH: Duration = Duration::from_secs(5);

/// The reason for an [`Allowance`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The owner of a partition has failed, which only elastic limits may notice.
    Failure(usize),
    /// An exception of strict limits has cost a partition its counts.
    Exception(usize),
    /// Two fleets count side by side in a region (exception 7).
    SecondFleet,
    Reset(Customer),
}

/// The permission to spend one region's part once more.
///
/// It counts for the windows, and for the spans of a bucket, that begin before the event is over. So it ends with the
/// window, or after one refill.
#[derive(Clone, Copy, Debug)]
pub(super) struct Allowance {
    pub(super) cause: Cause,
    pub(super) region: usize,
    /// The places that the region may have used.
    pub(super) places: Places,
    /// The start and the end of the event. They differ only for a second fleet, which also has a rate of its own.
    pub(super) from: Nanos,
    pub(super) until: Nanos,
}

impl Allowance {
    /// Returns true if it applies to the admissions of a key from this time on.
    pub(super) fn covers(&self, customer: Customer, start: Nanos) -> bool {
        let (applies, reach) = match self.cause {
            Cause::Failure(partition) => (
                partition == customer.partition && !customer.limit().is_strict,
                OWNER_REACH,
            ),
            Cause::Exception(partition) => (partition == customer.partition, OWNER_REACH),
            Cause::SecondFleet => (true, OWNER_REACH),
            Cause::Reset(key) => (key == customer, RESET_REACH),
        };
        applies && start <= self.until + reach
    }

    /// Returns true if the manual lists its cause as an exception of strict limits.
    pub(super) const fn is_exception(&self) -> bool {
        matches!(self.cause, Cause::Exception(_) | Cause::SecondFleet)
    }

    /// Returns the time for which the event has lasted since `start`.
    pub(super) fn length_since(&self, start: Nanos) -> Duration {
        self.until - self.from.max(start).min(self.until)
    }
}

/// The spans of time in which a condition has held, oldest first.
#[derive(Debug, Default)]
pub(super) struct Spans(Vec<(Nanos, Nanos)>);

impl Spans {
    /// Records that the condition holds from now until a time.
    pub(super) fn extend(&mut self, now: Nanos, until: Nanos) {
        match self.0.last_mut() {
            Some((_, end)) if now <= *end => *end = until,
            _ => self.0.push((now, until)),
        }
    }

    /// Returns the end of the last span.
    pub(super) fn end(&self) -> Nanos {
        self.0.last().map_or(Nanos::ZERO, |&(_, end)| end)
    }

    /// Returns the time between `start` and `end` in which the condition has held.
    pub(super) fn within(&self, start: Nanos, end: Nanos) -> Duration {
        let later = self.0.iter().rev().take_while(|(_, until)| *until > start);
        let lengths = later.map(|&(from, until)| {
            let until = until.min(end);
            until - from.max(start).min(until)
        });
        lengths.sum()
    }
}
