//! Hashes and ranges, against published vectors.

use weir_model::experiment::{Assigned, Assignment, GROUPS, SLOTS, Seeds, arm_ranges, text_slot};

use super::fleet::sources;

fn halves(name: &str, seed: u64) -> Assignment {
    let seeds = Seeds {
        layer: !seed,
        arm: seed,
        group: seed.rotate_left(17) ^ 0x5555_5555_5555,
    };
    Assignment::new(name, None, seeds, arm_ranges(&[1, 1], SLOTS))
}

/// The vectors are GrowthBook's (MIT), from `packages/sdk-js/test/cases.json`.
#[test]
fn text_has_the_slots_of_growthbook() {
    for (salt, value, slot) in [
        ("seed", "a", 505),
        ("seed", "b", 2696),
        ("foo", "ab", 2575),
        ("foo", "def", 2019),
        ("89123klj", "8952klfjas09ujkasdf", 1240),
        ("90850943850283058242805", "123", 7516),
        ("()**(%$##$%#$#", "___)((*\":&", 128),
    ] {
        assert_eq!(text_slot(salt, value), slot, "{salt} {value}");
    }
}

#[test]
fn addresses_are_hashed_in_the_order_of_memory() {
    let slot = |seed, address: &str| halves("a", seed).address_slots(address.parse().unwrap())[1];
    assert_eq!(slot(1, "10.0.0.1"), 4416);
    assert_eq!(slot(0x7765_6972, "198.51.100.7"), 2344);
    assert_eq!(slot(1, "::ffff:10.0.0.1"), 4416);
    assert_eq!(slot(1, "2001:db8::1"), slot(1, "2001:db8::ffff:0:0:2"));
    assert_ne!(slot(1, "2001:db8::1"), slot(1, "2001:db8:0:1::1"));
}

#[test]
fn ranges_are_those_of_growthbook() {
    for (weights, share, ranges) in [
        (&[1, 1][..], 10_000, &[0..5000, 5000..10_000][..]),
        (&[1, 1], 5000, &[0..2500, 5000..7500]),
        (&[1, 1], 2000, &[0..1000, 5000..6000]),
        (&[1, 1], 0, &[0..0, 5000..5000]),
        (
            &[1; 4],
            10_000,
            &[0..2500, 2500..5000, 5000..7500, 7500..10_000],
        ),
        (&[4, 6], 10_000, &[0..4000, 4000..10_000]),
        (&[2, 3, 5], 10_000, &[0..2000, 2000..5000, 5000..10_000]),
        (&[2, 3, 5], 2000, &[0..400, 2000..2600, 5000..6000]),
        (&[1; 3], 10_000, &[0..3334, 3334..6667, 6667..10_000]),
    ] {
        assert_eq!(arm_ranges(weights, share), ranges);
    }
    let arm = |weights: &[u32], share, slot| {
        let arms = arm_ranges(weights, share);
        Assignment {
            arms,
            ..halves("a", 1)
        }
        .arm_at([0, slot])
    };
    let found = [2000, 2500, 4000, 8000, 5000, 6000].map(|slot| arm(&[1, 1], 5000, slot));
    assert_eq!(found, [Some(0), None, None, None, Some(1), Some(1)]);
    assert_eq!(arm(&[1, 0, 1], SLOTS, 5000), Some(2));
}

/// Returns χ² of counts that should be equal.
fn unevenness(counts: &[u32]) -> f64 {
    let expected = f64::from(counts.iter().sum::<u32>()) / counts.len() as f64;
    counts
        .iter()
        .map(|n| (f64::from(*n) - expected).powi(2) / expected)
        .sum()
}

#[test]
fn experiments_and_groups_are_independent() {
    type Assign = fn(&Assignment) -> Vec<Assigned>;
    let by_address: Assign = |one| {
        sources()
            .filter_map(|source| one.assign_address(source))
            .collect()
    };
    let by_text: Assign = |one| {
        (0..40_000)
            .filter_map(|id| one.assign_text(&id.to_string()))
            .collect()
    };
    for assign in [by_address, by_text] {
        let experiment =
            |n: u64| halves(&format!("test-{n}"), n.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let all: Vec<Vec<Assigned>> = (1..=16).map(|n| assign(&experiment(n))).collect();
        let mut dependent = 0;
        for (index, one) in all.iter().enumerate() {
            let mut cells = [0; 2 * GROUPS];
            one.iter()
                .for_each(|unit| cells[unit.arm * GROUPS + unit.group] += 1);
            // With 255 degrees of freedom, chance exceeds this once in 10,000.
            assert!(unevenness(&cells) < 348.0, "experiment {index}");
            for other in &all[..index] {
                let mut pairs = [0; 2];
                one.iter()
                    .zip(other)
                    .for_each(|(a, b)| pairs[a.arm ^ b.arm] += 1);
                dependent += u32::from(unevenness(&pairs) > 6.635);
            }
        }
        // At the level of 1 %, 1.2 of the 120 pairs are expected.
        assert!(dependent <= 5, "{dependent} pairs");
    }
}
