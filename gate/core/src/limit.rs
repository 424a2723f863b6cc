//! Limits, charges and their outcomes.

use core::{
    num::{NonZeroU32, NonZeroU64},
    time::Duration,
};

use crate::Key;

/// An elastic limit may be exceeded by one part in this number.
const EXCESS_DIVISOR: u64 = 10;
/// All blocks of a key together hold at most one part in this number of its limit. Requests can be
/// refused that much below the limit, while another server holds tokens that it does not use.
const LENT_DIVISOR: u64 = 32;

/// The numbers of a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// Fixed windows that start at the Unix epoch. Refused hits count as well.
    Window {
        /// The length of a window.
        seconds: NonZeroU64,
        /// The hits that a window allows.
        quota: u32,
    },
    /// A token bucket. Refused hits cost nothing.
    Bucket {
        /// The period of the rate.
        seconds: NonZeroU64,
        /// The tokens that return in each period.
        tokens: NonZeroU32,
        /// The size of the bucket.
        burst: u32,
    },
}

impl Limit {
    /// Returns the highest count that is within the limit.
    #[must_use]
    pub fn capacity(self) -> u64 {
        match self {
            Self::Window { quota, .. } => quota.into(),
            Self::Bucket { burst, .. } => burst.into(),
        }
    }

    pub(crate) const fn is_window(self) -> bool {
        matches!(self, Self::Window { .. })
    }

    /// Returns one server's part of the limit, rounded down.
    pub(crate) fn share(self, servers: NonZeroU32) -> Self {
        match self {
            Self::Window { seconds, quota } => Self::Window {
                seconds,
                quota: quota / servers,
            },
            Self::Bucket {
                seconds,
                tokens,
                burst,
            } => Self::Bucket {
                seconds: seconds.saturating_mul(servers.into()),
                tokens,
                burst: burst / servers,
            },
        }
    }

    /// Returns true if one such charge from each server fits the allowed excess.
    pub(crate) fn tolerates(self, hits: u64, servers: NonZeroU32) -> bool {
        hits <= self.base() / EXCESS_DIVISOR / NonZeroU64::from(servers)
    }

    /// Returns the largest block for one server at a count: a fair part of half of what is left.
    pub(crate) fn largest_block(self, count: u64, servers: NonZeroU32) -> u64 {
        let left = self.capacity().saturating_sub(count);
        (left / 2).min(self.base() / LENT_DIVISOR) / NonZeroU64::from(servers)
    }

    /// Returns the amount to which tolerances refer: the quota, or the tokens of one second.
    fn base(self) -> u64 {
        match self {
            Self::Window { .. } => self.capacity(),
            Self::Bucket {
                seconds, tokens, ..
            } => self.capacity().min(u64::from(tokens.get()) / seconds),
        }
    }
}

/// A change of one counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Charge {
    /// The counter.
    pub key: Key,
    /// Its limit.
    pub limit: Limit,
    /// The hits to add. Zero only reads the counter; a negative number subtracts.
    pub hits: i64,
}

impl Charge {
    /// Returns the same charge with other hits.
    #[must_use]
    pub const fn with_hits(self, hits: i64) -> Self {
        Self { hits, ..self }
    }

    /// Returns true if the charge is over its limit at this count. Negative hits never are.
    #[must_use]
    pub fn exceeds(self, count: u64) -> bool {
        self.hits >= 0 && count.saturating_add_signed(self.hits) > self.limit.capacity()
    }
}

/// The decision about a charge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Within the limit.
    Within,
    /// Over the limit.
    Over,
    /// Over the limit, by a recent answer of the owner.
    OverCached,
    /// Refused, because the key is new and the bound of keys is reached.
    TooManyKeys,
}

/// The result of a charge. The count of a bucket is the number of its missing tokens.
///
/// Counts are exact if the owner decided. Otherwise they continue the owner's last answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The decision.
    pub verdict: Verdict,
    /// The count before the charge.
    pub before: u64,
    /// The count with its hits, also if they were refused.
    pub after: u64,
    /// The time until the window ends. For a bucket: until it is full, or until refused hits fit.
    pub reset: Duration,
}

impl Outcome {
    /// Returns the outcome of a charge at a count.
    #[must_use]
    pub fn at(charge: Charge, count: u64, reset: Duration) -> Self {
        let is_over = charge.exceeds(count);
        Self {
            verdict: if is_over {
                Verdict::Over
            } else {
                Verdict::Within
            },
            before: count,
            after: count.saturating_add_signed(charge.hits),
            reset,
        }
    }

    /// Returns a refusal with counts that show the limit as used up.
    #[must_use]
    pub fn refusal(verdict: Verdict, charge: Charge, reset: Duration) -> Self {
        Self {
            verdict,
            ..Self::at(charge, charge.limit.capacity(), reset)
        }
    }
}
