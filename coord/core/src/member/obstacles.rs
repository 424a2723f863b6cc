//! Reasons for which a node does not stand for election.

use core::time::Duration;

use weir_model::{Backoff, Nanos, Term};

use crate::timing::Timing;

/// The pause after the first failed take-over.
const RETRY_MIN: Duration = Duration::from_millis(100);
/// The longest pause between failed take-overs.
const RETRY_MAX: Duration = Duration::from_secs(5);

/// A stored `term` below one that nodes have promised.
///
/// A read may lag for a moment. If the difference persists, ZooKeeper was restored from an old
/// backup, and its list of voters may lack those that acknowledged the current grants. Then only a node
/// that has read the newer record may lead: see `repair`.
#[derive(Debug, Default)]
pub(super) struct StaleTerm {
    since: Option<Nanos>,
    is_logged: bool,
}

/// The answer of [`StaleTerm::check`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TermCheck {
    Current,
    /// The node may not stand for election.
    Stale {
        /// True once, when the difference has lasted longer than a read may lag.
        needs_log: bool,
    },
}

impl StaleTerm {
    pub(super) fn check(
        &mut self,
        stored: Term,
        promised: Term,
        timing: Timing,
        now: Nanos,
    ) -> TermCheck {
        if stored >= promised {
            *self = Self::default();
            return TermCheck::Current;
        }
        let since = *self.since.get_or_insert(now);
        let needs_log = now - since >= timing.lease_expiry_wait() && !self.is_logged;
        self.is_logged |= needs_log;
        TermCheck::Stale { needs_log }
    }

    /// Returns true if the difference has lasted longer than a read may lag.
    pub(super) const fn has_lasted(&self) -> bool {
        self.is_logged
    }
}

/// The time of the next take-over after a failure. A failed attempt may still have used up a term,
/// so an immediate retry would only increase terms.
#[derive(Debug)]
pub(super) struct RetryPause {
    pub(super) until: Nanos,
    pauses: Backoff,
}

impl Default for RetryPause {
    fn default() -> Self {
        Self {
            until: Nanos::ZERO,
            pauses: Backoff::new(RETRY_MIN, RETRY_MAX),
        }
    }
}

impl RetryPause {
    pub(super) fn failed(&mut self, now: Nanos) {
        self.until = now + self.pauses.next_pause();
    }

    /// Waits for the longest pause, but not longer than a lease.
    pub(super) fn wait(&mut self, lease: Duration, now: Nanos) {
        self.until = now + RETRY_MAX.min(lease);
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const T: Timing = Timing::DEFAULT;

    const fn ms(ms: u64) -> Nanos {
        Nanos(ms * 1_000_000)
    }

    /// Guarantee 1.
    #[test]
    fn a_stored_term_below_a_promised_one_prevents_leading() {
        let mut stale_term = StaleTerm::default();
        let mut check = |stored, at| stale_term.check(Term(stored), Term(7), T, ms(at));
        let stale = |needs_log| TermCheck::Stale { needs_log };
        assert_eq!(check(7, 0), TermCheck::Current);
        assert_eq!(check(3, 100), stale(false), "a read may lag for a moment");
        assert_eq!(check(3, 10_000), stale(true), "restored from a backup");
        assert_eq!(check(3, 20_000), stale(false), "logged once");
        assert_eq!(check(8, 30_000), TermCheck::Current, "written by hand");
    }

    #[test]
    fn pauses_between_failed_take_overs_grow_and_are_bounded() {
        let mut retry = RetryPause::default();
        let mut pauses = Vec::new();
        for _ in 0..9 {
            retry.failed(ms(0));
            pauses.push(retry.until - ms(0));
        }
        assert_eq!(pauses[0], RETRY_MIN);
        assert!(pauses.is_sorted());
        assert_eq!(pauses[8], RETRY_MAX);
    }
}
