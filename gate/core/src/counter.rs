//! A counter of either kind.

use core::time::Duration;

use crate::{Bucket, Charge, Limit, Outcome, Time, Verdict, Window, time::nanos};

/// The state of one key. Counters add up: two servers that counted a key can merge their counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counter {
    /// The counter of [`Limit::Window`].
    Window(Window),
    /// The counter of [`Limit::Bucket`].
    Bucket(Bucket),
}

/// The treatment of hits that are over the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Excess {
    Counted,
    Dropped,
}

impl Counter {
    /// Applies a charge to a counter, or to none. Returns the new counter and the outcome.
    pub(crate) fn charged(
        stored: Option<Self>,
        charge: Charge,
        excess: Excess,
        now: Time,
    ) -> (Self, Outcome) {
        let counts =
            |outcome: Outcome| outcome.verdict == Verdict::Within || excess == Excess::Counted;
        match charge.limit {
            Limit::Window { seconds, .. } => {
                let stored = match stored {
                    Some(Self::Window(window)) => window,
                    _ => Window::default(),
                };
                let mut window = stored.settled(seconds, now.unix);
                let outcome = Outcome::at(charge, window.count, window.time_left(now.unix));
                if counts(outcome) {
                    window.count = outcome.after;
                }
                (Self::Window(window), outcome)
            }
            Limit::Bucket {
                seconds,
                tokens,
                burst,
            } => {
                let now_ns = nanos(now.monotonic);
                let before = match stored {
                    Some(Self::Bucket(bucket)) => bucket.settled(seconds, tokens, burst, now_ns),
                    _ => Bucket {
                        full_at_ns: now_ns,
                        tokens,
                        burst,
                    },
                };
                let after = before.charged(charge.hits, seconds, now_ns);
                let missing = before.missing(seconds, now_ns);
                let outcome = Outcome::at(charge, missing, after.reset(seconds, now_ns));
                let bucket = if counts(outcome) { after } else { before };
                (Self::Bucket(bucket), outcome)
            }
        }
    }

    /// Returns the outcome of a charge on an unused counter.
    pub(crate) fn first_outcome(charge: Charge, now: Time) -> Outcome {
        Self::charged(None, charge, Excess::Dropped, now).1
    }

    /// Returns the time after which the counter equals an unused one, and can be removed.
    pub(crate) fn lifetime(self, now: Time) -> Duration {
        match self {
            Self::Window(window) if window.count == 0 => Duration::ZERO,
            Self::Window(window) => window.time_left(now.unix),
            Self::Bucket(bucket) => Duration::from_nanos(bucket.debt_ns(nanos(now.monotonic))),
        }
    }

    pub(crate) fn merged(self, other: Self, now: Time) -> Self {
        match (self, other) {
            (Self::Window(one), Self::Window(other)) => Self::Window(one.merged(other)),
            (Self::Bucket(one), Self::Bucket(other)) => {
                Self::Bucket(one.merged(other, nanos(now.monotonic)))
            }
            // The kind is part of the key.
            _ => self,
        }
    }

    /// Returns the counter for a message, since the monotonic clocks of servers are unrelated.
    pub(crate) fn exported(mut self, now: Time) -> Self {
        if let Self::Bucket(bucket) = &mut self {
            bucket.full_at_ns = bucket.debt_ns(nanos(now.monotonic));
        }
        self
    }

    /// Reverses [`Self::exported`] at the receiver.
    pub(crate) fn imported(mut self, now: Time) -> Self {
        if let Self::Bucket(bucket) = &mut self {
            bucket.full_at_ns = bucket.full_at_ns.saturating_add(nanos(now.monotonic));
        }
        self
    }
}
