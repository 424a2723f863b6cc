//! The large reserves of requests in flight, which may soon return to a quota that has refused another request.

use std::time::Duration;

use weir_counting::{Charge, Counting, Limit};

use crate::{block::Block, item::Item};

/// A reserve is large from one part in this number of its quota on.
const LARGE_RESERVE_DIVISOR: u64 = 100;
/// The `Retry-After` while large reserves of other requests may still return to a quota.
const RESERVE_WAIT: Duration = Duration::from_secs(5);

/// Returns the wait after a quota with a cost from responses has refused a charge, if large reserves may return to it
/// soon. The request has `own_marks` of the marks itself.
pub(crate) async fn wait_for_reserves(
    item: &Item,
    charge: Charge,
    own_marks: u64,
    counting: &Counting,
    timeout: Duration,
) -> Option<Duration> {
    let marks = counting
        .charge_all(&[mark(&charge).with_hits(0)], timeout)
        .await[0]
        .before;
    let may_fit = marks > own_marks && !charge.whole().exceeds(0);
    if let Some(block) = Block::of(&item.rule.limit, charge).filter(|_| may_fit) {
        (counting.charge_all(&[block.bucket], timeout).await[0].before == 0).then_some(())?;
    }
    may_fit.then_some(RESERVE_WAIT)
}

/// Returns true if an enforced quota takes a part of a cost before the response has stated it.
#[inline]
pub(crate) fn has_reserves(item: &Item, charge: &Charge) -> bool {
    item.meter.is_some() && !item.is_shadow() && matches!(charge.limit, Limit::Quota { .. })
}

#[inline]
pub(crate) fn has_large_reserve(item: &Item, charge: &Charge) -> bool {
    has_reserves(item, charge)
        && (charge.hits > 1
            && charge.hits.unsigned_abs() >= charge.limit.capacity() / LARGE_RESERVE_DIVISOR
            || item
                .meter
                .as_ref()
                .is_some_and(|meter| meter.awaits_prompt()))
}

/// Returns the slot by which all gates see that a request with a large reserve is in flight.
pub(crate) fn mark(charge: &Charge) -> Charge {
    Charge::new(charge.key, Limit::Slots { slots: u32::MAX }, 1)
}
