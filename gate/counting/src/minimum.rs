//! The charges of holders' buckets, which decide whether a request is within its minimums.

use std::time::{Duration, Instant};

use weir_gate_core::{Charge, Verdict};

use crate::{PerLimit, admission::Reservation, handle::Counting, holder::Holder};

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
