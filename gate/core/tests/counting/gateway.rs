//! The kinds of charges that only the gateway makes.

use std::{num::NonZeroU64, time::Duration};

use weir_gate_core::{Charge, Limit, Sharing, Verdict};

use super::{DAY_S, at_ms, bucket, decide, hit, single};

const fn quota(quota: u32, seconds: NonZeroU64) -> Limit {
    Limit::Quota {
        seconds,
        quota,
        boundaries: None,
    }
}

#[test]
fn refused_hits_cost_a_quota_nothing_and_later_costs_exceed_it() {
    let (mut engine, now) = (single(10), at_ms(0));
    let charge = hit(1, quota(10, NonZeroU64::MIN));
    let verdicts = [8, 8, 1].map(|hits| decide(&mut engine, charge.with_hits(hits), now).verdict);
    assert_eq!(verdicts, [Verdict::Within, Verdict::Over, Verdict::Within]);
    assert_eq!(engine.charge_afterwards(charge.with_hits(5), now), None);
    assert_eq!(decide(&mut engine, charge, now).before, 14);
}

#[test]
fn a_reading_predicts_the_outcome_of_a_charge() {
    for limit in [quota(10, NonZeroU64::MIN), bucket(3, 7)] {
        let mut engine = single(10);
        let mut now_ms = 0;
        for seed in 0..5_000 {
            let [pause, hits, overdraft, ..] = weir_bucket::mix(seed).to_le_bytes();
            now_ms += u64::from(pause) * 4;
            let charge = Charge {
                hits: i64::from(hits % 9),
                overdraft: u32::from(overdraft % 4),
                ..hit(1, limit)
            };
            let mut predicted =
                decide(&mut engine, charge.with_hits(0), at_ms(now_ms)).projected(charge);
            let outcome = decide(&mut engine, charge, at_ms(now_ms));
            predicted.receipt = outcome.receipt;
            assert_eq!(predicted, outcome, "seed {seed}");
        }
    }
}

#[test]
fn a_monthly_quota_ends_with_the_month() {
    // The tests begin on 4 October 2024.
    let (mut engine, charge) = (single(10), hit(1, quota(1, Limit::CALENDAR_MONTH)));
    let outcome = decide(&mut engine, charge, at_ms(0));
    assert_eq!(outcome.reset, Duration::from_secs(28 * DAY_S));
    let end_ms = 28 * DAY_S * 1_000;
    assert_eq!(
        decide(&mut engine, charge, at_ms(end_ms - 1)).verdict,
        Verdict::Over
    );
    assert_eq!(
        decide(&mut engine, charge, at_ms(end_ms)).reset,
        Duration::from_secs(30 * DAY_S)
    );
}

#[test]
fn an_overdraft_admits_requests_with_the_time_that_they_have_to_wait() {
    let mut engine = single(10);
    let charge = Charge {
        overdraft: 4,
        ..hit(1, bucket(20, 1))
    };
    let outcomes = [(); 6].map(|()| decide(&mut engine, charge, at_ms(0)));
    let waits_ms = outcomes.map(|outcome| outcome.reset.as_millis());
    assert_eq!(waits_ms[1..5], [50, 100, 150, 200]);
    assert_eq!(
        outcomes.map(|outcome| outcome.verdict)[4..],
        [Verdict::Within, Verdict::Over]
    );
}

#[test]
fn a_slot_returns_when_it_is_released_or_not_renewed() {
    let (mut engine, charge) = (single(10), hit(1, Limit::Slots { slots: 2 }));
    let [held, _abandoned, refused] = [(); 3].map(|()| decide(&mut engine, charge, at_ms(0)));
    assert_eq!(refused.verdict, Verdict::Over);
    engine.hold(charge, held.receipt);
    (1..=20).for_each(|tick| engine.tick(at_ms(tick * 100)));
    let (read, now) = (charge.with_hits(0), at_ms(2_000));
    assert_eq!(decide(&mut engine, read, now).before, 1);
    engine.refund(charge, held.receipt, now);
    assert_eq!(decide(&mut engine, read, now).before, 0);
}

#[test]
fn a_strict_limit_refuses_without_a_fleet() {
    let charge = Charge {
        is_strict: true,
        ..hit(1, bucket(20, 1))
    };
    assert_eq!(
        decide(&mut single(10), charge, at_ms(0)).verdict,
        Verdict::Unavailable
    );
}

#[test]
fn only_a_charge_within_its_minimum_takes_the_headroom() {
    let mut engine = single(10);
    let borrowing = Charge {
        sharing: Sharing::Minimum { headroom: 50 },
        ..hit(1, bucket(100, 100))
    };
    let within = Charge {
        is_within_minimum: true,
        ..borrowing
    };
    for (charge, hits, verdict, reset_ms) in [
        (borrowing, 50, Verdict::Within, 500),
        (borrowing, 1, Verdict::Over, 10),
        (within, 50, Verdict::Within, 1_000),
        (borrowing, 1, Verdict::Over, 510),
        (within, 2, Verdict::Over, 20),
    ] {
        let charge = charge.with_hits(hits);
        let read = decide(
            &mut engine,
            charge.with_hits(0).without_headroom(),
            at_ms(0),
        );
        for outcome in [
            read.projected(charge),
            decide(&mut engine, charge, at_ms(0)),
        ] {
            assert_eq!(
                (outcome.verdict, outcome.reset.as_millis()),
                (verdict, reset_ms),
                "{charge:?}"
            );
        }
    }
}
