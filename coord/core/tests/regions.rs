//! The places of a world, and portions over time. The model checker and the simulator test rule 25.

use proptest::prelude::*;
use weir_model::regions::{MAX_REGIONS, Places, Portion, WorldSeed};

/// Returns from 2 to 16 portions that add up to 100.
fn percents() -> impl Strategy<Value = Vec<u32>> {
    prop::collection::btree_set(1..Places::COUNT, 1..MAX_REGIONS).prop_map(|cuts| {
        let ends = Vec::from_iter([0].into_iter().chain(cuts).chain([Places::COUNT]));
        ends.windows(2).map(|pair| pair[1] - pair[0]).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(25), ..ProptestConfig::default() })]

    #[test]
    fn apportioned_tokens_add_up_and_are_even(percents in percents(), total in 0..u32::MAX, hash: u64) {
        let parts = Places::divide(&percents);
        prop_assert_eq!(parts.iter().map(|part| part.part_of(total, hash)).sum::<u32>(), total);
        for (part, percent) in parts.into_iter().zip(percents) {
            prop_assert_eq!(part.percent(), percent);
            prop_assert!(part.part_of(total + 1, hash) >= part.part_of(total, hash));
            let fair = f64::from(total) * f64::from(percent) / 100.0;
            prop_assert!((f64::from(part.part_of(total, hash)) - fair).abs() < 3.0);
        }
    }

    #[test]
    fn a_change_moves_only_the_difference(first in percents(), second in percents()) {
        let mut before = Places::divide(&first);
        before.resize(second.len(), Places::NONE);
        let mut after = before.clone();
        Places::redivide(&mut after, &second);
        prop_assert_eq!(after.iter().fold(Places::NONE, |all, part| all | *part), Places::ALL);
        for ((old, new), percent) in before.into_iter().zip(after).zip(second) {
            prop_assert_eq!(new.percent(), percent);
            prop_assert!(old.includes(new) || new.includes(old));
        }
    }
}

#[test]
fn places_stay_spread_over_many_changes() {
    let mut parts = Places::divide(&[40, 35, 25]);
    for percents in [[20, 35, 45], [60, 20, 20], [34, 33, 33], [10, 80, 10]].repeat(5) {
        Places::redivide(&mut parts, &percents);
        for (part, percent) in parts.iter().zip(percents) {
            assert!(
                part.least_of(250 / percent) >= 1,
                "{percent} of {percents:?}"
            );
        }
    }
}

#[test]
fn a_raise_waits_for_the_next_window_and_for_two_refills() {
    let half = Places::divide(&[50, 50])[0];
    let mut portion = Portion::new(1, WorldSeed::default(), half);
    portion.raise(Places::ALL, 10_000);
    assert_eq!(
        [9_999, 10_000].map(|start_ms| portion.for_window(start_ms)),
        [half, Places::ALL]
    );
    assert_eq!(
        [11_999, 12_000].map(|now_ms| portion.for_bucket(1_000, now_ms)),
        [half, Places::ALL]
    );
    assert!(portion.lower(half, 20_000));
    assert_eq!(
        [19_999, 20_000].map(|start_ms| portion.for_window(start_ms)),
        [Places::ALL, half]
    );
    assert_eq!(portion.for_bucket(1_000, 19_000), half);
}

#[test]
fn old_spans_merge_without_gaining_places() {
    let halves = Places::divide(&[50, 50]);
    let mut portion = Portion::new(1, WorldSeed::default(), Places::NONE);
    for (second, half) in (1..200).zip(halves.iter().cycle()) {
        portion.lower(*half, second * 1_000);
        portion.raise(*half, second * 1_000 + 500);
    }
    assert_eq!(portion.spans.len(), Portion::MAX_SPANS);
    for (second, half) in (1..200).zip(halves.iter().cycle()) {
        assert!(half.includes(portion.for_window(second * 1_000 + 500)));
    }
}
