//! One key's estimates of the other regions, and its open loans.

use alloc::vec::Vec;
use core::time::Duration;

use super::{
    check::Check,
    holding::Holding,
    neighbours::{Failure, Neighbour, Neighbours, OtherRegion},
};
use crate::{
    calls::Grant,
    limit::Receipt,
    loan_role::{Notice, RegionId},
    message::Block,
};

/// The fractions of a token in which estimates and surpluses are counted.
pub(crate) const THOUSANDTHS: i64 = 1_000;
/// The time for which a region is left out after it has failed to decide about the key.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
const SECOND: Duration = Duration::from_secs(1);

/// Returns the time for which a bucket counts as short. It ends before an unused one would overflow.
fn shortage_time(holding: &Holding) -> Duration {
    (holding.fill_time().unwrap_or_default() / 2).min(SECOND)
}

/// The state of a key in another region, as far as messages have told.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Estimate {
    region: RegionId,
    /// The thousandths of tokens that were missing from its part at `counted_at`, after all open calls.
    missing: i64,
    counted_at: Duration,
    /// The time of the last message that has corrected it.
    pub(super) heard_at: Option<Duration>,
    /// The tokens of the open calls.
    pub(super) asked: i64,
    failed_until: Duration,
    /// True from a call without a grant until it has counted tokens in time.
    pub(super) has_failed: bool,
    /// The tokens that it has lent, with its latest receipt.
    lent: Option<Block>,
}

impl Estimate {
    /// Returns the estimate of a region that has its whole part.
    const fn unused(region: RegionId) -> Self {
        Self {
            region,
            missing: 0,
            counted_at: Duration::ZERO,
            heard_at: None,
            asked: 0,
            failed_until: Duration::ZERO,
            has_failed: false,
            lent: None,
        }
    }

    /// Returns the thousandths of tokens that are missing from `part` now.
    pub(super) fn missing(&self, part: i64, holding: &Holding, now: Duration) -> i64 {
        let refilled = holding.refill(part * THOUSANDTHS, now.saturating_sub(self.counted_at));
        let least = (part - holding.most_of(part)) * THOUSANDTHS;
        self.missing.saturating_sub(refilled).max(least)
    }
}

/// The state of one key at its owner.
///
/// Invariant (rule 27, *room*): the `rooms` add up to no more than the counter has lacked at any moment since they began.
#[derive(Debug, Default)]
pub(crate) struct Account {
    pub(super) window_end_s: u64,
    estimates: Vec<Estimate>,
    /// The numbers of the open loans, each with the tokens that it may add, oldest first.
    rooms: Vec<(u64, u32)>,
    /// The hits since the last round of loans; `None` before the first one.
    pub(super) hits_since_loan: Option<i64>,
    /// The start of the present second, and the hits in it and in the one before.
    traffic: (Duration, [i64; 2]),
    /// The earliest time of the next round of loans.
    pub(super) next_round: Duration,
    /// The earliest time at which a used-up quota asks again.
    pub(super) next_probe: Duration,
    /// The time until which no request waits, since the key is over its rate.
    pub(super) is_over_until: Duration,
    /// The time until which this region's bucket counts as too small for its own requests.
    is_short_until: Duration,
    pub(crate) check: Check,
}

impl Account {
    pub(super) fn estimate(&self, region: RegionId) -> Estimate {
        let known = self.estimates.iter().find(|one| one.region == region);
        known.copied().unwrap_or(Estimate::unused(region))
    }

    /// Returns false while a region is unreachable, has too many open calls, or cannot decide about the key.
    pub(super) fn can_ask(&self, neighbour: &Neighbour, now: Duration) -> bool {
        neighbour.is_reachable(now)
            && !neighbour.is_full()
            && self.estimate(neighbour.region.id).failed_until <= now
    }

    /// Ends the round of the check if it is complete. Returns the notices of the next one, if that is due.
    pub(crate) fn continue_check(
        &mut self,
        holding: &Holding,
        neighbours: &Neighbours,
        now: Duration,
    ) -> Option<Vec<(RegionId, Notice)>> {
        let own = (holding.tokens, self.incoming());
        self.check.end_round(own, neighbours, now);
        let available = Vec::from_iter(neighbours.iter().filter(|one| self.can_ask(one, now)));
        (self.check).next_round(holding.tokens, (neighbours, &available), now)
    }

    /// Returns the estimate of a region as of now, and that region's part.
    fn update(
        &mut self,
        region: OtherRegion,
        holding: &Holding,
        now: Duration,
    ) -> (&mut Estimate, i64) {
        let known = self
            .estimates
            .iter()
            .position(|one| one.region == region.id);
        let index = known.unwrap_or_else(|| {
            self.estimates.push(Estimate::unused(region.id));
            self.estimates.len() - 1
        });
        let estimate = &mut self.estimates[index];
        let part = holding.whole.part_of(region.places).into();
        estimate.missing = estimate.missing(part, holding, now);
        estimate.counted_at = estimate.counted_at.max(now);
        (estimate, part)
    }

    /// Counts the hits of a request.
    pub(crate) fn note_hits(&mut self, hits: i64, now: Duration) {
        let (since, [present, _]) = self.traffic;
        if now >= since + SECOND {
            let previous = if now < since + 2 * SECOND { present } else { 0 };
            self.traffic = (now, [0, previous]);
        }
        self.traffic.1[0] = self.traffic.1[0].saturating_add(hits);
        self.hits_since_loan = self.hits_since_loan.map(|sum| sum.saturating_add(hits));
    }

    /// Records that a request has lacked tokens in this region.
    pub(crate) fn note_shortage(&mut self, holding: &Holding, now: Duration) {
        self.is_short_until = now + shortage_time(holding);
    }

    /// Returns true if this region needs all that its bucket regains.
    pub(crate) fn is_short(&self, now: Duration) -> bool {
        now < self.is_short_until
    }

    /// Returns about the hits of the last second.
    pub(super) fn recent_hits(&self) -> i64 {
        let (_, [present, previous]) = self.traffic;
        present.max(previous)
    }

    /// Records that a region has this many tokens.
    pub(crate) fn note_tokens(
        &mut self,
        region: OtherRegion,
        tokens: i64,
        holding: &Holding,
        now: Duration,
    ) {
        let (estimate, part) = self.update(region, holding, now);
        // A malformed number must not overflow the sums of estimates.
        let tokens = tokens.clamp(-i64::from(u32::MAX), holding.most_of(part));
        estimate.missing = (part - tokens + estimate.asked) * THOUSANDTHS;
        estimate.heard_at = Some(now);
    }

    /// Records a call that asks a region for tokens.
    pub(crate) fn note_call(
        &mut self,
        region: OtherRegion,
        tokens: u32,
        holding: &Holding,
        now: Duration,
    ) {
        let (estimate, _) = self.update(region, holding, now);
        estimate.asked += i64::from(tokens);
        estimate.missing += i64::from(tokens) * THOUSANDTHS;
    }

    /// Records the end of such a call. Without a grant the region may still have the tokens.
    pub(crate) fn note_reply(
        &mut self,
        (region, asked, sent_at): (OtherRegion, u32, Duration),
        result: Result<Grant, Failure>,
        holding: &Holding,
        now: Duration,
    ) {
        let (estimate, _) = self.update(region, holding, now);
        // The account may be younger than the call.
        let asked = estimate.asked.min(asked.into());
        estimate.asked -= asked;
        match result {
            Ok(grant) => {
                estimate.has_failed &= grant.block.tokens == 0;
                self.note_tokens(region, grant.left, holding, now);
                self.update(region, holding, now).0.counted_at = match grant.is_short {
                    true => now + shortage_time(holding),
                    // A call that leaves now finds the bucket a whole round trip later than this one did.
                    false => sent_at,
                };
            }
            Err(failure) => {
                estimate.missing -= asked * THOUSANDTHS;
                if failure == Failure::Undecided {
                    (estimate.failed_until, estimate.has_failed) = (now + FAILURE_PAUSE, true);
                }
            }
        }
    }

    /// Records that tokens return to a region.
    pub(crate) fn note_refund(&mut self, region: RegionId, tokens: u32) {
        for estimate in self.estimates.iter_mut().filter(|one| one.region == region) {
            estimate.missing = (estimate.missing).saturating_sub(i64::from(tokens) * THOUSANDTHS);
        }
    }

    /// Records the tokens that a region has lent, so that a surplus can return there.
    pub(crate) fn note_loan(&mut self, mut block: Block) {
        let is_lender = |one: &&mut Estimate| Some(one.region) == block.receipt.region;
        if let Some(estimate) = self.estimates.iter_mut().find(is_lender) {
            let place = |receipt: Receipt| (receipt.epoch, receipt.generation);
            let earlier = (estimate.lent).filter(|old| place(old.receipt) == place(block.receipt));
            block.tokens = (block.tokens).saturating_add(earlier.map_or(0, |old| old.tokens));
            estimate.lent = Some(block);
        }
    }

    /// Removes up to `most` tokens from what some region has lent, and returns them.
    pub(crate) fn take_lent(&mut self, most: u32) -> Option<Block> {
        let mut loans = self.estimates.iter_mut().flat_map(|one| &mut one.lent);
        let lent = loans.find(|lent| lent.tokens.min(most) > 0)?;
        let tokens = lent.tokens.min(most);
        lent.tokens -= tokens;
        Some(Block { tokens, ..*lent })
    }

    /// Returns the tokens that the open loans may add.
    pub(crate) fn incoming(&self) -> i64 {
        self.rooms.iter().map(|&(_, room)| i64::from(room)).sum()
    }

    pub(crate) const fn has_open_loans(&self) -> bool {
        !self.rooms.is_empty()
    }

    pub(crate) fn open_room(&mut self, call: u64, tokens: u32) {
        self.rooms.push((call, tokens));
    }

    /// Rule 27, *room*: shrinks the open loans to what the counter lacks. Call it before anything takes tokens.
    pub(crate) fn shrink_rooms(&mut self, mut lack: u32) {
        for (_, room) in &mut self.rooms {
            *room = lack.min(*room);
            lack -= *room;
        }
    }

    /// Ends a loan, and returns the tokens that it may add.
    pub(crate) fn close_room(&mut self, call: u64) -> u32 {
        let index = self.rooms.iter().position(|&(id, _)| id == call);
        index.map_or(0, |index| self.rooms.remove(index).1)
    }
}
