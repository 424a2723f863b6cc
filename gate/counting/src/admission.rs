//! The limits of one request to the gateway: all admit it, or none counts it.

mod moving;
mod pipeline;

use std::{mem::take, time::Duration};

use tokio::time::{sleep, timeout};
use tracing::warn;
use weir_gate_core::{Charge, Limit, Outcome, Verdict};

pub use self::pipeline::Pipeline;
use crate::{PerLimit, handle::Counting, holder::Holder, peers::hub::Waiting};

/// The pause before the cost of an answer is sent to the owner of a strict limit again.
const SETTLE_PAUSE: Duration = Duration::from_millis(250);
/// The time after which that cost is dropped.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The outcomes of a request's charges. Dropping it releases the request's slots; other hits stay counted.
pub struct Reservation {
    counting: Counting,
    /// Each charge with the hits that are counted now.
    charges: PerLimit<Charge>,
    outcomes: PerLimit<Outcome>,
    /// The number of leading charges that can refuse or delay the request.
    enforced: usize,
    /// The buckets of the request's holders in limits with minimums.
    holders: Vec<Holder>,
    /// Further counters, each of which gets the final hits of the charge at its position.
    followers: Vec<(usize, Charge)>,
    /// The charges whose outcomes [`Self::overrule`] has replaced.
    overruled: Positions,
    /// The charges with a refund on its way to another gate, without which the client's next request may be refused.
    unconfirmed: Positions,
}

/// A set of positions of charges. Those from 63 on count as one.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Positions(u64);

impl Positions {
    fn insert(&mut self, index: usize) {
        self.0 |= Self::bit(index);
    }

    fn contains(self, index: usize) -> bool {
        self.0 & Self::bit(index) != 0
    }

    const fn is_empty(self) -> bool {
        self.0 == 0
    }

    fn bit(index: usize) -> u64 {
        1 << index.min(u64::BITS as usize - 1)
    }
}

impl Counting {
    /// Asks the owners of all charges at once, for at most `patience`. If one of the first `enforced` refuses, all
    /// get their hits back. The other charges only count.
    pub fn admit(
        &self,
        charges: &[Charge],
        enforced: usize,
        patience: Duration,
    ) -> impl Future<Output = Reservation> {
        self.admit_after(Vec::new(), charges, enforced, patience)
    }

    /// Like [`Self::admit`], for a request that has charged these holders. They follow their limits from now on.
    pub(crate) async fn admit_after(
        &self,
        holders: Vec<Holder>,
        charges: &[Charge],
        enforced: usize,
        patience: Duration,
    ) -> Reservation {
        // A key from the time before the first table has another seed.
        let outcomes = if !charges.iter().any(|charge| charge.is_strict) || self.is_ready() {
            self.charge_all(charges, patience).await
        } else {
            charges.iter().copied().map(Outcome::unavailable).collect()
        };
        let mut admission = Reservation {
            counting: self.clone(),
            charges: PerLimit::from_slice(charges),
            outcomes,
            enforced,
            holders,
            followers: Vec::new(),
            overruled: Positions::default(),
            unconfirmed: Positions::default(),
        };
        for holder in &admission.holders {
            if admission.outcomes[holder.index].verdict != Verdict::Within {
                holder.refund(self, holder.charge.hits);
            }
        }
        for (charge, outcome) in admission.charges.iter_mut().zip(&admission.outcomes) {
            if outcome.verdict != Verdict::Within {
                charge.hits = 0;
            }
        }
        if !admission.is_admitted() {
            admission.refund();
        }
        for (charge, outcome) in admission.slots() {
            self.hub().hold(charge, outcome.receipt);
        }
        admission
    }

    /// Sends hits to the owner of a strict limit until it has counted them. A repetition may count them twice,
    /// which errs on the side of the limit.
    async fn charge_strictly(self, charge: Charge, first_attempt: Waiting) {
        let attempts = async {
            let mut attempt = Some(first_attempt);
            while let Some(Waiting { outcome, .. }) = attempt
                && outcome.await.is_ok_and(|outcome| !outcome.has_owner())
            {
                sleep(SETTLE_PAUSE).await;
                attempt = self.hub().charge_afterwards(charge);
            }
        };
        if timeout(SETTLE_TIMEOUT, attempts).await.is_err() {
            warn!(
                hits = charge.hits,
                "a strict limit has no owner; the cost of an answer stays uncounted"
            );
        }
    }
}

impl Reservation {
    /// Returns the counters on which it was made.
    pub const fn counting(&self) -> &Counting {
        &self.counting
    }

    /// Returns true if all enforced limits admit the request.
    #[must_use]
    pub fn is_admitted(&self) -> bool {
        self.outcomes[..self.enforced]
            .iter()
            .all(|outcome| outcome.verdict == Verdict::Within)
    }

    /// Returns an outcome for each charge, in the same order.
    #[must_use]
    pub fn outcomes(&self) -> &[Outcome] {
        &self.outcomes
    }

    /// Replaces the counts and the wait of a limit with minimums by those that apply to this client.
    pub fn apply_minimum(&mut self, index: usize) {
        let own = self
            .holder(index)
            .map(|holder| (holder.charge, holder.outcome));
        self.outcomes[index] = self.outcomes[index].for_client(self.charges[index], own);
    }

    /// Returns the time for which an admitted request has to wait, since it has overdrawn a bucket.
    #[must_use]
    pub fn delay(&self) -> Duration {
        let pairs = self.charges.iter().zip(&self.outcomes[..self.enforced]);
        let overdrawn = pairs.filter(|(charge, outcome)| {
            matches!(charge.limit, Limit::Bucket { .. })
                && outcome.after > charge.limit.capacity()
                && outcome.receipt.region.is_none()
        });
        overdrawn
            .map(|(_, outcome)| outcome.reset)
            .max()
            .unwrap_or_default()
    }

    /// Adds hits to the charge of a quota, also beyond it. If other requests have used the quota up, it refuses this one
    /// after all, gives all hits back if it `is_refundable`, and returns false.
    pub async fn raise(
        &mut self,
        index: usize,
        hits: u32,
        is_refundable: bool,
        timeout: Duration,
    ) -> bool {
        let own = self.charges[index].hits + i64::from(hits);
        let more = Charge {
            // Only one of the request's own hits has to fit.
            overdraft: u32::try_from(own - 1).unwrap_or(u32::MAX),
            ..self.charges[index].with_hits(hits.into())
        };
        let mut outcome = self.counting.charge_all(&[more], timeout).await[0];
        if outcome.verdict != Verdict::Within {
            if is_refundable {
                self.refund();
            }
            // Kept hits can return only to the place where they were counted.
            outcome.receipt = self.outcomes[index].receipt;
        } else if self.outcomes[index].receipt.is_valid_at(outcome.receipt) {
            self.charges[index].hits += more.hits;
        } else if self.outcomes[index].receipt.region.is_none() && outcome.receipt.region.is_some()
        {
            // All hits need one receipt, so those of another region become a debt of this one.
            self.counting.refund(more, outcome);
            outcome.receipt = self.outcomes[index].receipt;
            self.settle(index, own);
        } else {
            // The earlier hits are in another window, epoch or region, and can return only there.
            let has_moved_here =
                self.outcomes[index].receipt.region.is_some() && outcome.receipt.region.is_none();
            self.settle(index, 0);
            self.charges[index].hits = more.hits;
            if has_moved_here {
                self.settle(index, own);
            }
        }
        self.outcomes[index] = outcome;
        outcome.verdict == Verdict::Within
    }

    /// Returns the charge at a position, with the hits that are counted now.
    pub fn charge(&self, index: usize) -> Charge {
        self.charges[index]
    }

    /// Replaces an outcome by a refusal, and gives back the hits that the request then does not take.
    pub fn overrule(&mut self, index: usize, refusal: Outcome) {
        match index < self.enforced {
            true => self.refund(),
            false => self.settle(index, 0),
        }
        self.outcomes[index] = refusal;
        self.overruled.insert(index);
    }

    /// Returns true if [`Self::overrule`] has replaced the outcome at a position.
    pub fn is_overruled(&self, index: usize) -> bool {
        self.overruled.contains(index)
    }

    /// Changes the time after which a refused request may return.
    pub fn set_wait(&mut self, index: usize, wait: Duration) {
        self.outcomes[index].reset = wait;
    }

    /// Lets an elastic counter get the hits that a charge still has when the request ends.
    pub fn add_follower(&mut self, index: usize, counter: Charge) {
        self.followers.push((index, counter));
    }

    /// Gives all hits back.
    pub fn refund(&mut self) {
        (0..self.charges.len()).for_each(|index| self.settle(index, 0));
    }

    /// Sets the hits of one charge to their true number: refunds the rest, or counts more, also beyond the limit.
    pub fn settle(&mut self, index: usize, hits: i64) {
        let counting = &self.counting;
        let charge = self.charges[index];
        self.charges[index].hits = hits;
        let more = charge.with_hits(hits.saturating_sub(charge.hits));
        if let Some(holder) = self.holder(index) {
            holder.settle(counting, more);
        }
        if more.hits < 0 {
            let outcome = self.outcomes[index];
            let is_sent = (counting.hub()).refund(charge.with_hits(-more.hits), outcome.receipt);
            if is_sent && outcome.has_owner() && (is_slot(&charge) || charge.exceeds(outcome.after))
            {
                self.unconfirmed.insert(index);
            }
        } else if more.hits > 0
            // The first attempt leaves at once, so that no later charge of this gate overtakes it.
            && let Some(attempt) = counting.hub().charge_afterwards(more)
        {
            counting.spawn(counting.clone().charge_strictly(more, attempt));
        }
    }

    /// Returns true if [`Self::release`] has work to do.
    pub fn needs_release(&self) -> bool {
        !self.unconfirmed.is_empty() || self.charges.iter().any(is_slot)
    }

    /// Frees the slots. If other gates own them, or own nearly full counters that have got hits back, it returns the
    /// wait for these owners. The client's next request may arrive at any gate, and finds them free only after that wait.
    pub fn release(&mut self) -> Option<impl Future<Output = ()> + Send + use<>> {
        for index in 0..self.charges.len() {
            if is_slot(&self.charges[index]) {
                self.settle(index, 0);
            }
        }
        let unconfirmed = Some(take(&mut self.unconfirmed)).filter(|set| !set.is_empty())?;
        let reads: PerLimit<_> = (self.charges.iter().enumerate())
            .filter(|&(index, _)| unconfirmed.contains(index))
            .map(|(_, charge)| charge.with_hits(0).without_headroom())
            .collect();
        let counting = self.counting.clone();
        // A link keeps the order of its messages, so an owner answers a read only after it has applied the refund.
        Some(async move {
            let patience = counting.elastic_patience();
            counting.charge_all(&reads, patience).await;
        })
    }

    fn holder(&self, index: usize) -> Option<&Holder> {
        self.holders.iter().find(|holder| holder.index == index)
    }

    /// Returns the charges that hold a slot.
    fn slots(&self) -> impl Iterator<Item = (Charge, Outcome)> {
        let pairs = self
            .charges
            .iter()
            .copied()
            .zip(self.outcomes.iter().copied());
        pairs.filter(|(charge, _)| is_slot(charge))
    }
}

/// Returns true if a charge holds a slot.
const fn is_slot(charge: &Charge) -> bool {
    matches!(charge.limit, Limit::Slots { .. }) && charge.hits > 0
}

impl Drop for Reservation {
    fn drop(&mut self) {
        for (charge, outcome) in self.slots() {
            self.counting.refund(charge, outcome);
        }
        for &(index, counter) in &self.followers {
            if let hits @ 1.. = self.charges[index].hits {
                self.counting
                    .hub()
                    .charge_afterwards(counter.with_hits(hits));
            }
        }
    }
}
