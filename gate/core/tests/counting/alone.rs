//! Counters and the bound of keys, on one server.

use std::time::Duration;

use weir_gate_core::{
    Bucket, Charge, Counter, GateId, Limit, Phase, Time,
    Verdict::{self, Over, TooManyKeys, Within},
};

use super::{DAY_S, START, at_ms, bucket, decide, hit, key, single, window};

/// Time in ms, limit and hits; then verdict, count before, count after and reset in ms.
type Step = (u64, Limit, i64, Verdict, u64, u64, u128);

fn check(steps: &[Step]) {
    let mut engine = single(10);
    for &(ms, limit, hits, verdict, before, after, reset_ms) in steps {
        let found = decide(&mut engine, hit(0, limit).with_hits(hits), at_ms(ms));
        let found = (
            found.verdict,
            found.before,
            found.after,
            found.reset.as_millis(),
        );
        assert_eq!(
            found,
            (verdict, before, after, reset_ms),
            "{hits} hits at {ms} ms"
        );
    }
}

#[test]
fn a_window_adds_first_and_compares_afterwards() {
    let limit = window(3, 60);
    check(&[
        (500, limit, 2, Within, 0, 2, 59_500),
        (1_000, limit, 1, Within, 2, 3, 59_000),
        (1_000, limit, 0, Within, 3, 3, 59_000),
        (1_000, limit, 2, Over, 3, 5, 59_000),
        (1_000, limit, 0, Over, 5, 5, 59_000),
        (1_000, limit, -1, Within, 5, 4, 59_000),
        (1_000, limit, -9, Within, 4, 0, 59_000),
        (59_999, limit, 4, Over, 0, 4, 1),
        (60_000, limit, 1, Within, 0, 1, 60_000),
    ]);
}

#[test]
fn extreme_numbers_do_not_overflow() {
    let (most, large) = (i64::MAX as u64, window(u32::MAX, 1));
    check(&[
        (0, window(0, 2), 1, Over, 0, 1, 2_000),
        (0, large, i64::MAX, Over, 0, most, 1_000),
        (0, large, i64::MAX, Over, most, 2 * most, 1_000),
        (0, large, i64::MAX, Over, 2 * most, u64::MAX, 1_000),
        (0, large, i64::MIN, Within, u64::MAX, most, 1_000),
    ]);
    let endless = decide(&mut single(1), hit(0, window(1, u64::MAX)), at_ms(0));
    assert_eq!(endless.verdict, Within);
}

#[test]
fn a_new_quota_keeps_the_count_and_a_new_length_does_not() {
    check(&[
        (0, window(2, 60), 3, Over, 0, 3, 60_000),
        (0, window(5, 60), 1, Within, 3, 4, 60_000),
        (0, window(5, 1), 1, Within, 0, 1, 1_000),
        (0, bucket(5, 5), 1, Within, 0, 1, 200),
    ]);
}

#[test]
fn a_bucket_refills_and_refusals_cost_nothing() {
    let limit = bucket(10, 3);
    check(&[
        (0, limit, 3, Within, 0, 3, 300),
        (0, limit, 1, Over, 3, 4, 100),
        (99, limit, 1, Over, 3, 4, 1),
        (100, limit, 1, Within, 2, 3, 300),
        (100, limit, -2, Within, 3, 1, 100),
        (9_000, limit, 4, Over, 0, 4, 100),
        (9_000, limit, 3, Within, 0, 3, 300),
    ]);
}

#[test]
fn new_numbers_keep_the_used_amount() {
    let (free, gold) = (bucket(1, 2), bucket(100, 200));
    check(&[
        (0, free, 2, Within, 0, 2, 2_000),
        (0, gold, 48, Within, 2, 50, 500),
        (0, free, 1, Over, 50, 51, 490),
        (100, gold, 1, Within, 40, 41, 410),
        (500, free, 1, Within, 1, 2, 2_000),
        (500, gold, 1, Within, 2, 3, 30),
    ]);
}

#[test]
fn a_read_changes_no_rate_and_a_refusal_only_raises_it() {
    let (slow, fast) = (bucket(1, 1), bucket(100, 1));
    check(&[
        (0, slow, 1, Within, 0, 1, 1_000),
        (0, fast, 0, Within, 1, 1, 10),
        (100, slow, 1, Over, 1, 2, 900),
        (100, fast, 1, Over, 1, 2, 9),
        (100, slow, 0, Within, 1, 1, 900),
        (109, fast, 1, Within, 0, 1, 10),
    ]);
}

#[test]
fn a_smaller_burst_keeps_the_used_amount() {
    let (large, small) = (bucket(10, 100), bucket(10, 3));
    check(&[
        (0, large, 2, Within, 0, 2, 200),
        (0, small, 1, Within, 2, 3, 300),
        (0, large, 50, Within, 3, 53, 5_300),
        (0, small, 1, Over, 53, 54, 5_100),
        (0, large, 1, Within, 53, 54, 5_400),
    ]);
}

#[test]
fn a_bucket_that_an_earlier_release_has_cut_locks_nobody_out() {
    // The limit was lowered from 1,000 to 10, and the client has used 4 of those.
    let Limit::Bucket { tokens, .. } = bucket(1, 10) else {
        unreachable!()
    };
    let cut = Counter::Bucket(Bucket {
        full_at_ns: 994_000_000_000,
        tokens,
        burst: 1_000,
        has_only_use: false,
    });
    let charge = hit(0, bucket(1, 10));
    let mut earlier = single(1);
    decide(&mut earlier, charge, at_ms(0));
    let stored = earlier.keys_of(charge.key.partition()).next().unwrap();
    let mut engine = single(1);
    engine.restore([(stored, cut)].into_iter(), at_ms(0));
    let admitted = (0..20).filter(|_| decide(&mut engine, charge, at_ms(0)).verdict == Within);
    assert_eq!(admitted.count(), 6);
}

#[test]
fn a_wrong_clock_locks_a_key_for_one_more_window_at_most() {
    let mut engine = single(10);
    let mut verdict = |unix_s| {
        let unix = START + Duration::from_secs(unix_s);
        decide(
            &mut engine,
            hit(0, window(1, 60)),
            Time { unix, ..at_ms(0) },
        )
        .verdict
    };
    assert_eq!(
        [verdict(DAY_S), verdict(0), verdict(60)],
        [Within, Over, Within]
    );
    // One window back: the later window goes on.
    assert_eq!(
        [verdict(59), verdict(61), verdict(120)],
        [Over, Over, Within]
    );
}

#[test]
fn the_bound_refuses_new_keys_of_one_limit_and_forgets_no_count() {
    let mut engine = single(100);
    let mut verdict = |name, number, hits, ms| {
        let charge = Charge::new(key(name, number), window(1, 60), hits);
        decide(&mut engine, charge, at_ms(ms)).verdict
    };
    assert!((0..100).all(|number| verdict("flooded", number, 1, 0) == Within));
    assert!((100..1_000).all(|number| verdict("flooded", number, 1, 0) == TooManyKeys));
    assert_eq!(
        verdict("flooded", 1_000, 0, 0),
        Within,
        "reading needs no room"
    );
    assert!((0..100).all(|number| verdict("flooded", number, 1, 0) == Over));
    assert!((0..100).all(|number| verdict("second", number, 1, 0) == Within));
    assert_eq!(
        verdict("third", 0, 1, 0),
        TooManyKeys,
        "the bound of all limits"
    );
    // Expired counters make room, also before the next tick.
    assert!((100..200).all(|number| verdict("flooded", number, 1, 60_000) == Within));
    assert_eq!(engine.statistics(at_ms(0)).keys_refused, 901);
    engine.check_invariants();
}

#[test]
fn ticks_remove_expired_counters() {
    let mut engine = single(1_000);
    for (number, limit) in (0..).zip([window(1, 1), window(1, 60), bucket(1, 5)]) {
        decide(&mut engine, hit(number, limit).with_hits(2), at_ms(0));
    }
    let keys = [999, 1_100, 2_000, 60_000].map(|ms| {
        engine.tick(at_ms(ms));
        engine.statistics(at_ms(0)).keys
    });
    assert_eq!(keys, [3, 2, 1, 0]);
}

#[test]
fn a_leaving_server_waits_for_one_that_is_joining() {
    let (mut engine, now, other) = (single(10), at_ms(0), GateId(2));
    engine.link(other, now);
    engine.enter(Phase::Leaving, now);
    assert!(!engine.has_left(now));
    engine.unlink(other, now);
    assert!(engine.has_left(now));
}

#[test]
fn keys_of_shadow_limits_give_way_to_others() {
    let mut engine = single(100);
    let mut verdicts = |name: &str, expected| {
        let charges = (0..100).map(|number| Charge {
            is_shadow: name.starts_with("shadow"),
            ..Charge::new(key(name, number), window(1, 60), 1)
        });
        for charge in charges {
            assert_eq!(
                decide(&mut engine, charge, at_ms(0)).verdict,
                expected,
                "{name}"
            );
        }
    };
    verdicts("shadow", Within);
    verdicts("shadow too", TooManyKeys);
    verdicts("first", Within);
    verdicts("shadow", Over);
    verdicts("second", Within);
    verdicts("third", TooManyKeys);
    verdicts("first", Over);
    verdicts("second", Over);
    engine.check_invariants();
}
