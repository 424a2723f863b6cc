//! Refunds around resets.

use weir_bucket::mix;
use weir_gate_core::{Clearing, Limit, MAX_REFUND_AGE};

use super::{at_ms, calendars::quota, decide, hit, single};

#[test]
fn a_counter_has_exactly_the_kept_hits_since_its_last_reset() {
    let charge = hit(1, quota(Limit::CALENDAR_MONTH, None));
    for seed in 0..200 {
        let mut engine = single(100_000);
        let mut tickets = Vec::new();
        let (mut now_ms, mut resets, mut count) = (0, 0, 0);
        for step in 0..200 {
            let [choice, pause, position, is_detached, ..] = mix(seed * 1_000 + step).to_le_bytes();
            now_ms += u64::from(pause % 4) * 300_000;
            let now = at_ms(now_ms);
            engine.tick(now);
            tickets.retain(|&(_, _, at)| now.monotonic <= at + MAX_REFUND_AGE);
            match choice % 10 {
                0 => {
                    decide(&mut engine, charge.cleared(Some(Clearing::Reset)), now);
                    resets += 1;
                    count = 0;
                }
                1..=4 if !tickets.is_empty() => {
                    let (receipt, resets_before, _) =
                        tickets.swap_remove(usize::from(position) % tickets.len());
                    let mut detached = engine.detach(charge.key.partition(), now).unwrap();
                    let is_done = is_detached % 2 == 0 && detached.refund(charge, receipt, now);
                    engine.attach(detached);
                    if !is_done {
                        engine.refund(charge, receipt, now);
                    }
                    count -= u64::from(resets_before == resets);
                }
                _ => {
                    tickets.push((
                        decide(&mut engine, charge, now).receipt,
                        resets,
                        now.monotonic,
                    ));
                    count += 1;
                }
            }
            assert_eq!(
                decide(&mut engine, charge.with_hits(0), now).before,
                count,
                "seed {seed}, step {step}"
            );
        }
    }
}
