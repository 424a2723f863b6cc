//! Accuracy of the table of keys, compared with an exact bucket for each key.
//! Guarantee 1.

use crate::support::{
    START,
    keys::{Exact, NumberedKeys, colliding},
    random::Random,
};

/// Time between two packets of a key at its limit, in nanoseconds.
const INTERVAL: u64 = 1_000_000;
const BURST: u64 = 4;

/// The results.
#[derive(Default)]
struct Outcome {
    keys: usize,
    /// Number of used slots at the end.
    busy: usize,
    /// Number of keys with at least one different verdict.
    differing: usize,
    /// Number of those keys that share lines and tag with another key.
    differing_by_tag: usize,
    colliding: usize,
    /// Number of packets without a slot of their own.
    pressure: u64,
    packets: u64,
    /// Maximum number of packets by which any key exceeded its exact bucket.
    above: i64,
}

impl Outcome {
    fn add(&mut self, other: &Self) {
        self.keys += other.keys;
        self.busy += other.busy;
        self.differing += other.differing;
        self.differing_by_tag += other.differing_by_tag;
        self.colliding += other.colliding;
        self.pressure += other.pressure;
        self.packets += other.packets;
        self.above = self.above.max(other.above);
    }

    fn share(&self) -> f64 {
        self.differing as f64 / self.keys as f64
    }

    fn print(&self, load: f64, slots: usize) {
        println!(
            "{load:5.3} {:8} {:6.3} {:9} {:8.4}% {:9} {:8} {:8.4}% {:6}",
            self.keys,
            self.busy as f64 / slots as f64,
            self.differing,
            100.0 * self.share(),
            self.differing_by_tag,
            self.colliding,
            100.0 * self.pressure as f64 / self.packets as f64,
            self.above,
        );
    }
}

const HEAD: &str = " load     keys   busy differing     share by tag of colliding pressure  above";

/// Simulates keys that send up to 25 % more than their limit, for some rounds.
fn run(slots: usize, load: f64, rounds: u64, seed: u64) -> Outcome {
    let keys = (slots as f64 * load) as usize;
    let mut random = Random(seed);
    let hash_seed = random.word();
    let mut table = NumberedKeys::new(INTERVAL, BURST, slots, hash_seed);
    let mut exact = Exact::new(INTERVAL, BURST, keys);
    // The average time between a key's packets, and the time of the next one.
    let mut sources: Vec<(u64, u64)> = (0..keys)
        .map(|_| {
            let distance = INTERVAL * 100 / (100 + random.below(26));
            (distance, START + random.below(4 * INTERVAL))
        })
        .collect();
    let mut differs = vec![false; keys];
    let mut above = vec![0_i64; keys];
    let mut outcome = Outcome {
        keys,
        ..Outcome::default()
    };
    let mut arrivals: Vec<(u64, usize)> = Vec::new();
    for round in 1..=rounds {
        let end = START + round * INTERVAL;
        arrivals.clear();
        for (key, (distance, next)) in sources.iter_mut().enumerate() {
            while *next < end {
                arrivals.push((*next, key));
                *next += *distance / 2 + random.below(*distance);
            }
        }
        arrivals.sort_unstable();
        for (now, key) in &arrivals {
            let (in_table, exactly) = (table.offer(*key, *now), exact.offer(*key, *now));
            differs[*key] |= in_table != exactly;
            above[*key] += i64::from(in_table) - i64::from(exactly);
            outcome.above = outcome.above.max(above[*key]);
        }
        outcome.packets += arrivals.len() as u64;
    }
    let collides = colliding(keys, slots, hash_seed);
    outcome.colliding = collides.len();
    outcome.differing = differs.iter().filter(|differs| **differs).count();
    outcome.differing_by_tag = collides.iter().filter(|key| differs[**key]).count();
    outcome.pressure = table.shared;
    outcome.busy = table.table.sweep(START + rounds * INTERVAL) as usize;
    outcome
}

fn sum_of(slots: usize, load: f64, rounds: u64, seeds: std::ops::Range<u64>) -> Outcome {
    let mut sum = Outcome::default();
    let count = seeds.end - seeds.start;
    for seed in seeds {
        sum.add(&run(slots, load, rounds, seed));
    }
    sum.print(load, slots * count as usize);
    sum
}

/// A key that shares a bucket may get its own one later. Without races it never gains more than it
/// had.
fn never_upward(outcome: &Outcome) {
    assert_eq!(outcome.above, 0);
}

#[test]
fn verdicts_match_exact_buckets() {
    const SLOTS: usize = 1 << 16;
    println!("{SLOTS} slots, keys at 1.00 to 1.25 of their limit\n{HEAD}");
    // Equal tags cause collisions for 0.012 % of the keys at a load of a quarter, and for 0.024 %
    // at a half, so more accurate results need many keys.
    for load in [0.25, 0.5] {
        let sum = sum_of(SLOTS, load, 24, 0..8);
        never_upward(&sum);
        assert!(sum.busy as f64 > 0.95 * load * (8 * SLOTS) as f64);
        assert!(sum.share() <= 0.000_3, "{} at {load}", sum.share());
        // The model uses the table's hash, so all predicted collisions occur.
        assert!(sum.differing_by_tag > 0 && sum.colliding > 0);
        assert!(10 * sum.differing_by_tag >= 9 * sum.colliding);
        // Without collisions there are almost no differences, and none at a load of a quarter.
        let others = sum.differing - sum.differing_by_tag;
        assert!(others as f64 <= 0.000_05 * sum.keys as f64, "{others}");
        assert!(load > 0.25 || others == 0, "{others}");
    }
}

#[test]
fn accuracy_degrades_slowly_under_load_and_limits_are_never_exceeded() {
    const SLOTS: usize = 1 << 14;
    println!("{SLOTS} slots\n{HEAD}");
    let mut last = 0.0;
    for load in [0.125, 0.25, 0.375, 0.5, 0.625, 0.75, 0.875, 1.0, 1.25, 1.5] {
        let sum = sum_of(SLOTS, load, 24, 0..2);
        never_upward(&sum);
        assert!(sum.share() >= 0.8 * last, "{} at {load}", sum.share());
        last = sum.share();
        // There are too few slots, so the effect must be visible.
        assert!(load < 1.25 || sum.share() > 0.1 && sum.pressure > 0);
    }
}

#[test]
#[ignore = "takes minutes: the same with a million slots"]
fn verdicts_with_a_million_slots() {
    const SLOTS: usize = 1 << 20;
    println!("{SLOTS} slots, keys at 1.00 to 1.25 of their limit\n{HEAD}");
    for load in [0.125, 0.25, 0.375, 0.5, 0.625, 0.75, 0.875, 1.0, 1.25, 1.5] {
        let sum = sum_of(SLOTS, load, 24, 0..2);
        never_upward(&sum);
        assert!(
            load > 0.5 || sum.share() <= 0.000_3,
            "{} at {load}",
            sum.share()
        );
    }
}
