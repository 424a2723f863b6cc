//! The owner's side of a request: decisions, blocks and refunds.

use core::num::NonZeroU32;

use crate::{Answer, Ask, Block, Charge, Outcome, Time, Verdict, counter::Excess, table::Table};

/// Decides a request for a key of a partition that this server owns in `epoch`.
pub(crate) fn answer(
    table: &mut Table,
    ask: Ask,
    epoch: u64,
    servers: NonZeroU32,
    now: Time,
) -> Answer {
    let Ask { charge, wanted, .. } = ask;
    let excess = if ask.is_admitted || charge.limit.is_window() {
        Excess::Counted
    } else {
        Excess::Dropped
    };
    let outcome = table.charge(charge, excess, now);
    let mut block = None;
    if wanted > 0 && outcome.verdict == Verdict::Within {
        let largest = charge.limit.largest_block(outcome.after, servers);
        let tokens = wanted.min(u32::try_from(largest).unwrap_or(u32::MAX));
        let lent = table.charge(charge.with_hits(tokens.into()), Excess::Dropped, now);
        block = (tokens > 0 && lent.verdict == Verdict::Within).then(|| Block {
            tokens,
            epoch,
            window_end_s: window_end_s(charge, lent, now),
        });
    }
    Answer { outcome, block }
}

/// Takes unused tokens back, if they were counted in this epoch and window.
pub(crate) fn refund(table: &mut Table, charge: Charge, block: Block, epoch: u64, now: Time) {
    let present = table.charge(charge.with_hits(0), Excess::Dropped, now);
    if block.epoch == epoch && block.window_end_s == window_end_s(charge, present, now) {
        table.charge(
            charge.with_hits(-i64::from(block.tokens)),
            Excess::Dropped,
            now,
        );
    }
}

fn window_end_s(charge: Charge, outcome: Outcome, now: Time) -> u64 {
    if charge.limit.is_window() {
        now.unix.saturating_add(outcome.reset).as_secs()
    } else {
        0
    }
}
