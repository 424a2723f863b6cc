//! The charge of one holder's bucket, which follows the refunds and corrections of its limit.

use std::time::Instant;

use weir_gate_core::{Charge, Outcome, Verdict};

use crate::handle::Counting;

/// The decision of a holder's bucket about a request.
pub(crate) struct Holder {
    /// The position of the limit's charge.
    pub(crate) index: usize,
    pub(crate) charge: Charge,
    pub(crate) outcome: Outcome,
    /// A time just before the limit was charged.
    pub(crate) decided_at: Instant,
}

impl Holder {
    /// Gives hits back, if the request was within its minimum.
    pub(crate) fn refund(&self, counting: &Counting, hits: i64) {
        if self.outcome.verdict == Verdict::Within && hits > 0 {
            counting.refund(self.charge.with_hits(hits), self.outcome);
        }
    }

    /// Follows a correction of the limit's charge by these hits.
    pub(crate) fn settle(&self, counting: &Counting, correction: Charge) {
        if correction.hits < 0 {
            self.refund(counting, -correction.hits - self.forfeited(correction));
        } else if correction.hits > 0 && self.outcome.verdict == Verdict::Within {
            counting
                .hub()
                .charge_afterwards(self.charge.with_hits(correction.hits));
        }
    }

    /// Returns the tokens of a refund that a strict limit does not take back, since it has refilled them meanwhile.
    /// If the holder got them, it could empty the headroom with requests that another limit refuses.
    fn forfeited(&self, limit: Charge) -> i64 {
        let Some(interval) = limit.limit.refill_time(1).filter(|_| limit.is_strict) else {
            return 0;
        };
        // Rounding at random keeps the sum right if each request forfeits a fraction of a token.
        (self.decided_at.elapsed().div_duration_f64(interval) + fastrand::f64()) as i64
    }
}
