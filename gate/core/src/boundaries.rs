//! The windows of a quota with a calendar of its own.

use core::num::{NonZeroU16, NonZeroU64};

const MINUTE_S: u64 = 60;

/// The present window of the server that makes a charge, and the next one. The owner chooses among them by its own
/// clock, so it needs no time zones. They are kept in minutes, which leaves a charge within one cache line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Boundaries {
    start_min: u32,
    lengths_min: [NonZeroU16; 2],
}

impl Boundaries {
    /// Takes the start and the two ends, in seconds since the Unix epoch. Returns `None` unless each window lasts
    /// between a minute and 45 days.
    #[must_use]
    pub fn new(seconds: [u64; 3]) -> Option<Self> {
        let [start, end, next_end] = seconds.map(|time| time / MINUTE_S);
        let length = |from, to: u64| NonZeroU16::new(to.checked_sub(from)?.try_into().ok()?);
        Some(Self {
            start_min: start.try_into().ok()?,
            lengths_min: [length(start, end)?, length(end, next_end)?],
        })
    }

    /// Reverses [`Self::new`].
    #[must_use]
    pub fn seconds(self) -> [u64; 3] {
        let [first, second] = self.lengths_min.map(|length| u64::from(length.get()));
        [0, first, first + second].map(|offset| (u64::from(self.start_min) + offset) * MINUTE_S)
    }

    /// Returns the start and the end of the window that contains a time. Others than the two have the `usual` length.
    pub(crate) fn around(self, unix_s: u64, usual: NonZeroU64) -> (u64, u64) {
        let [start_s, end_s, next_end_s] = self.seconds();
        if unix_s < start_s {
            // The start of an earlier window errs on the early side, since it decides whether hits may be lost.
            (
                unix_s.saturating_sub(usual.get().saturating_mul(2)),
                start_s,
            )
        } else if unix_s < end_s {
            (start_s, end_s)
        } else if unix_s < next_end_s {
            (end_s, next_end_s)
        } else {
            let start_s = unix_s - (unix_s - next_end_s) % usual;
            (start_s, start_s.saturating_add(usual.get()))
        }
    }
}
