//! A region's part of a worldwide limit, at the caller and at the owner.

use std::num::NonZeroU64;

use proptest::prelude::*;
use weir_gate_core::{Charge, Key, Limit, Verdict};
use weir_model::{
    regions::{Places, Portion, WorldSeed},
    time::millis,
};

use super::{
    DAY_S, START, at_ms, bucket, calendars,
    strict::{Owner, quota, strict},
};

const SEED: WorldSeed = WorldSeed([1, 2]);

/// Returns all places, and the portion that keeps a quarter of them from a time on.
fn lowered_at(ms: u64) -> [Portion; 2] {
    let before = Portion::new(1, SEED, Places::ALL);
    let mut after = before.clone();
    after.lower(Places::divide(&[25, 75])[0], millis(at_ms(ms).unix));
    [before, after]
}

fn owner_with(portion: &Portion) -> Owner {
    let mut owner = Owner::start(None, at_ms(0));
    owner.set_portion(portion, at_ms(0));
    owner
}

fn spend(owner: &mut Owner, charge: Charge, ms: u64) -> usize {
    (0..200)
        .filter(|_| owner.decide(charge, at_ms(ms)).verdict == Verdict::Within)
        .count()
}

proptest! {
    #[test]
    fn parts_add_up_and_have_their_share_of_the_rate(
        (first, second, hash) in (1..50_u32, 1..50_u32, any::<u64>()),
        seconds in prop::sample::select(vec![1, 60, DAY_S, 365 * DAY_S]),
        tokens in prop_oneof![6..100_u64, 100..3_000_000_u64],
        burst in prop_oneof![1..300_u32, 300_u32..],
    ) {
        let seconds = NonZeroU64::new(seconds).unwrap();
        let tokens = NonZeroU64::new(tokens).unwrap();
        for whole in [quota(burst), Limit::Bucket { seconds, tokens, burst }] {
            let charge = Charge::new(Key([0, hash]), whole, 1);
            prop_assert_eq!(charge.apportioned(None, START).limit, whole);
            let mut sum = 0;
            for places in Places::divide(&[first, second, 100 - first - second]) {
                let apportioned = charge.apportioned(Some(&Portion::new(1, SEED, places)), START);
                let all = Portion::new(1, SEED, Places::ALL);
                prop_assert_eq!(apportioned.whole(), charge.apportioned(Some(&all), START));
                let part = apportioned.limit;
                sum += part.size();
                if let Some(interval) = part.refill_time(1).filter(|_| part.size() > 0) {
                    let fill = u128::from(seconds.get()) * 1_000_000_000 * u128::from(burst);
                    let own = interval.as_nanos() * u128::from(part.size()) * u128::from(tokens.get());
                    prop_assert!(fill <= own && own * 99 <= fill * 100, "{part:?}");
                }
            }
            prop_assert_eq!(sum, burst);
        }
    }
}

#[test]
fn an_outdated_caller_gets_the_owners_part_of_the_counters_window() {
    let [before, after] = lowered_at(5_000);
    for is_strict in [true, false] {
        let mut owner = owner_with(&after);
        let charge = Charge {
            is_strict,
            ..strict(quota(100), 1)
        }
        .apportioned(Some(&before), START);
        assert_eq!(spend(&mut owner, charge, 6_000), 100);
        assert_eq!(spend(&mut owner, charge, 10_000), 25);
        assert_eq!(spend(&mut owner, charge, 9_000), 0, "the clock is set back");
    }
}

#[test]
fn a_window_before_the_callers_calendar_has_the_least_part() {
    let [before, after] = lowered_at(0);
    let tomorrow = calendars::quota(NonZeroU64::new(DAY_S).unwrap(), Some([24, 48, 72]));
    let charge = strict(tomorrow, 10).apportioned(Some(&before), at_ms(DAY_S * 1_000).unix);
    let mut owner = owner_with(&after);
    assert_eq!(
        spend(&mut owner, charge, 1_000) * 10,
        tomorrow.size() as usize / 4
    );
}

#[test]
fn a_window_with_a_new_start_has_the_parts_of_that_start_and_keeps_each_count() {
    let [kept, moved, other] = Places::divide(&[10, 30, 60])[..] else {
        unreachable!()
    };
    let changed_ms = millis(START) - 1_000;
    let [mut giver, mut taker] = [kept | moved, other].map(|places| Portion::new(1, SEED, places));
    giver.lower(kept, changed_ms);
    taker.raise(moved, changed_ms);
    let spent = [giver, taker].map(|portion| {
        let mut owner = owner_with(&portion);
        [Some([-1, 23, 47]), None].map(|hours| {
            let limit = calendars::quota(NonZeroU64::new(DAY_S).unwrap(), hours);
            let charge = strict(limit, 10).apportioned(Some(&portion), START);
            spend(&mut owner, charge, 0)
        })
    });
    assert_eq!(spent, [[40, 0], [60, 30]]);
}

#[test]
fn a_bucket_keeps_its_counter_when_the_portion_falls() {
    let [before, after] = lowered_at(0);
    let [outdated, current] = [&before, &after]
        .map(|portion| strict(bucket(20, 100), 1).apportioned(Some(portion), START));
    let mut owner = owner_with(&before);
    assert_eq!(spend(&mut owner, outdated, 0), 100);
    owner.set_portion(&after, at_ms(0));
    assert_eq!(spend(&mut owner, current, 0), 0);
    assert_eq!(spend(&mut owner, outdated, 1_000), 5);
    assert_eq!(spend(&mut owner, current, 2_000), 5);
    assert_eq!(spend(&mut owner, outdated, 60_000), 25);
}

#[test]
fn a_bucket_keeps_its_counter_at_any_rate() {
    let [_, quarter] = lowered_at(0);
    let mut owner = owner_with(&quarter);
    let spent = [1, 1_000_000, 2_000_000, u32::MAX].map(|rate| {
        let charge = strict(bucket(rate, 100), 1).apportioned(Some(&quarter), START);
        spend(&mut owner, charge, 0)
    });
    assert_eq!(spent, [25, 0, 0, 0]);
}

#[test]
fn a_region_without_tokens_names_the_time_of_a_refill_or_the_end_of_the_window() {
    let portion = Portion::new(1, SEED, Places::NONE);
    for (limit, seconds) in [(bucket(20, 100), 5), (quota(100), 10)] {
        let outcome = owner_with(&portion).decide(
            strict(limit, 1).apportioned(Some(&portion), START),
            at_ms(0),
        );
        assert_eq!(
            (outcome.verdict, outcome.reset.as_secs()),
            (Verdict::Over, seconds)
        );
    }
}

#[test]
fn an_owner_in_a_world_counts_no_worldwide_key_of_another_seed() {
    let mut owner = owner_with(&Portion::new(1, SEED, Places::ALL));
    let charge = strict(quota(100), 1);
    for portion in [None, Some(Portion::new(1, WorldSeed([3, 4]), Places::ALL))] {
        let outcome = owner.decide(charge.apportioned(portion.as_ref(), START), at_ms(0));
        assert_eq!(outcome.verdict, Verdict::Unavailable);
    }
    assert_eq!(spend(&mut owner, charge, 0), 100);
}

proptest! {
    /// A region without places must not make another one refill faster than the limit does.
    #[test]
    fn the_whole_rate_is_never_overestimated(tokens in 1..100_000_u32, burst in 1..1_000_000_u32) {
        let charge = strict(bucket(tokens, burst), 1);
        let none = Portion::new(1, SEED, Places::NONE);
        let whole = charge.apportioned(Some(&none), START).whole().limit;
        prop_assert_eq!(whole.size(), burst);
        prop_assert!(whole.refill_time(1) >= charge.limit.refill_time(1));
    }
}
