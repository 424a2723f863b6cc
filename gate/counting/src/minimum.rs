//! The charges of holders' buckets, which decide whether a request is within its minimums.

use std::time::{Duration, Instant};

use weir_gate_core::{Charge, Outcome, Verdict};

use crate::{PerLimit, admission::Reservation, handle::Counting};

/// The decision of a holder's bucket about a request.
pub(crate) struct Holder {
    /// The position of the limit's charge.
    pub(crate) index: usize,
    pub(crate) charge: Charge,
    pub(crate) outcome: Outcome,
    /// A time just before the limit was charged.
    decided_at: Instant,
}

impl Counting {
    /// Like [`Self::admit`], but first charges the buckets of `holders`, each for the charge at its position. Both
    /// rounds together take at most `patience`.
    pub async fn admit_with_minimums(
        &self,
        charges: &mut [Charge],
        holders: &[(usize, Charge)],
        enforced: usize,
        patience: Duration,
    ) -> Reservation {
        let deadline = Instant::now() + patience;
        let own: PerLimit<_> = holders.iter().map(|&(_, charge)| charge).collect();
        let outcomes = self.charge_all(&own, patience / 2).await;
        let decided_at = Instant::now();
        let holders = Vec::from_iter(holders.iter().zip(outcomes).map(
            |(&(index, charge), outcome)| Holder {
                index,
                charge,
                outcome,
                decided_at,
            },
        ));
        for holder in &holders {
            charges[holder.index].is_within_minimum = holder.outcome.verdict == Verdict::Within;
        }
        // A pause of this process must not leave the second round without any time.
        let patience = (deadline - decided_at).max(patience / 2);
        self.admit_after(holders, charges, enforced, patience).await
    }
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
