//! The counters that some limits ask beside their own: minimums, blocks, and the marks of large reserves.

use std::time::Duration;

use futures::future::join;
use weir_counting::{Charge, PerLimit, Reservation};

use crate::{
    block::Block,
    item::Item,
    requester::Requester,
    reserves::{has_large_reserve, mark},
};

/// Returns true if the charge of an item needs [`admit`].
#[inline]
pub(crate) fn are_needed(item: &Item, charge: &Charge) -> bool {
    item.rule.has_companions || has_large_reserve(item, charge)
}

/// Makes all charges or none. The reservation may hold further charges behind them.
pub(crate) async fn admit(
    items: &[Item],
    charges: &mut [Charge],
    requester: &impl Requester,
    enforced: usize,
    timeout: Duration,
) -> Reservation {
    let counting = requester.counting();
    let mut holders = PerLimit::new();
    let mut blocks = Vec::new();
    let mut all = PerLimit::from_slice(charges);
    for (index, (item, charge)) in items.iter().zip(&*charges).enumerate() {
        let own = item
            .rule
            .holder_charge(requester, item.allowance, charge.hits);
        holders.extend(own.map(|(_, charge)| (index, charge)));
        blocks.extend(item.block(*charge, requester).map(|block| (index, block)));
        all.extend(has_large_reserve(item, charge).then(|| mark(charge)));
    }
    let buckets: PerLimit<_> = blocks.iter().map(|(_, block)| block.bucket).collect();
    let attempt = || async {
        let mut all = all.clone();
        // The blocks are read first. Otherwise the refusal of a later request could block one that was within the limit.
        let (reads, mut counted) = join(
            counting.charge_all(&buckets, timeout),
            counting.admit_with_minimums(&mut all, &holders, enforced, timeout),
        )
        .await;
        for (&(index, _), read) in blocks.iter().zip(reads) {
            if let Some(refusal) = Block::refusal(all[index], counted.outcomes()[index], read) {
                counted.overrule(index, refusal);
            }
        }
        counted
    };
    let mut counted = match requester.pipeline() {
        Some(pipeline) => Box::pin(pipeline.admit(charges, attempt)).await,
        None => attempt().await,
    };
    for (index, charge) in charges.iter_mut().enumerate() {
        charge.is_within_minimum = counted.charge(index).is_within_minimum;
    }
    for (index, block) in blocks {
        if !counted.is_overruled(index) && !items[index].is_shared {
            start_block(block, &mut counted, index, charges[index], timeout).await;
            block
                .final_hits
                .into_iter()
                .for_each(|counter| counted.add_follower(index, counter));
        }
    }
    counted
}

/// Blocks a key if the limit at `index` has refused it, and makes the request wait for the block too.
pub(crate) async fn start_block(
    block: Block,
    counted: &mut Reservation,
    index: usize,
    charge: Charge,
    timeout: Duration,
) {
    let own = counted.outcomes()[index];
    if let Some(time) = block.start(counted.counting(), charge, own, timeout).await {
        counted.set_wait(index, time.max(own.reset));
    }
}
