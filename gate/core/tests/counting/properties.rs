//! Properties of an owner, for any sequence of charges.

use std::time::Duration;

use proptest::{collection::vec, prelude::*};
use weir_gate_core::{Ask, Block, Charge, Engine, GateId, Message, Output, Time, Verdict};

use super::{START, at_ms, bucket, decide, hit, key, single, window};

const PEER: GateId = GateId(2);

/// Sends the owner a request from another server. Returns the count before it, and the block.
fn ask(engine: &mut Engine, charge: Charge, wanted: u32, now: Time) -> (u64, Option<Block>) {
    let ask = Ask {
        charge,
        is_admitted: false,
        reads_copy: false,
        wanted,
        slot: 0,
        loan_role: weir_gate_core::LoanRole::Local,
        hops: 1,
    };
    engine.receive(PEER, Message::Ask { id: 1, ask }, now);
    match engine.outputs().last() {
        Some(Output::Send(
            PEER,
            Message::Answer {
                answer: Some(answer),
                ..
            },
        )) => (answer.outcome.before, answer.block),
        other => panic!("expected an answer, found {other:?}"),
    }
}

proptest! {
    #[test]
    fn a_bucket_admits_what_a_plain_one_would(
        burst in 0..20_u32,
        steps in vec((0..300_u64, 1..5_i64), 1..200),
    ) {
        // 10 tokens/s are one hundredth of a token in each millisecond.
        let (mut engine, mut ms, mut missing) = (single(1), 0, 0_u64);
        for (pause_ms, hits) in steps {
            ms += pause_ms;
            missing = missing.saturating_sub(pause_ms);
            let fits = missing + hits as u64 * 100 <= u64::from(burst) * 100;
            missing += if fits { hits as u64 * 100 } else { 0 };
            let outcome = decide(&mut engine, hit(0, bucket(10, burst)).with_hits(hits), at_ms(ms));
            prop_assert_eq!(outcome.verdict == Verdict::Within, fits);
        }
    }

    #[test]
    fn alternating_numbers_admit_no_more_than_the_larger_ones(
        smaller_rate in 3..=10_u32,
        steps in vec((prop_oneof![9 => 0..20_u64, 1 => 0..400_u64], any::<bool>()), 1..400),
    ) {
        let (mut engine, mut ms, mut missing) = (single(1), 0, 0_u64);
        for (pause_ms, is_larger) in steps {
            ms += pause_ms;
            missing = missing.saturating_sub(pause_ms);
            let limit = if is_larger { bucket(10, 8) } else { bucket(smaller_rate, 2) };
            if decide(&mut engine, hit(0, limit), at_ms(ms)).verdict == Verdict::Within {
                missing += 100;
            }
            prop_assert!(missing <= 800);
        }
    }

    #[test]
    fn a_clock_that_steps_back_opens_no_window_again(steps in vec((0..3_u64, 0..10_u64), 1..200)) {
        let (mut engine, mut latest_s, mut ends) = (single(1), 10, Vec::new());
        for (forward_s, back_s) in steps {
            latest_s += forward_s;
            let unix = START + Duration::from_secs(latest_s - back_s);
            let outcome = decide(&mut engine, hit(0, window(1, 10)), Time { unix, ..at_ms(0) });
            if outcome.verdict == Verdict::Within {
                prop_assert!(ends.last() < Some(&(unix + outcome.reset)), "{ends:?}");
                ends.push(unix + outcome.reset);
            }
        }
    }

    #[test]
    fn tokens_return_to_their_epoch_and_window_only(
        wanted in 1..1_000_u32,
        older_epochs in 0..2_u64,
        later_windows in 0..2_u64,
    ) {
        let (mut engine, charge) = (single(1), hit(0, window(6_400, 1)));
        engine.link(PEER, at_ms(0));
        let mut block = ask(&mut engine, charge, wanted, at_ms(0)).1.unwrap();
        prop_assert_eq!(block.tokens, wanted.min(100));
        let now = at_ms(later_windows * 1_000);
        let count = ask(&mut engine, charge.with_hits(500), 0, now).0 + 500;
        block.receipt.epoch -= older_epochs;
        engine.receive(PEER, Message::Refund { charge: charge.with_hits(0), block, hops: 1 }, now);
        let returned = if older_epochs + later_windows == 0 { block.tokens } else { 0 };
        prop_assert_eq!(ask(&mut engine, charge, 0, now).0, count - u64::from(returned));
    }

    #[test]
    fn memory_is_bounded(steps in vec((0..300_u64, 0..3_usize, 0..40_u64, -1..3_i64), 1..300)) {
        let (mut engine, mut ms) = (single(5), 0);
        for (pause_ms, name, number, hits) in steps {
            ms += pause_ms;
            let limit = [window(1, 1), window(1, 60), bucket(1, 2)][name];
            let key = key(["a", "b", "c"][name], number);
            decide(&mut engine, Charge::new(key, limit, hits), at_ms(ms));
            prop_assert!(engine.statistics(at_ms(0)).keys <= 10);
        }
        engine.check_invariants();
    }
}
