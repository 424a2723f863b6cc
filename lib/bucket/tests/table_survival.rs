//! Keyed limits under a flood of spoofed sources.
//!
//! Regular sources use a tenth of their limit, heavy ones send three times theirs, and a flood
//! comes from four times as many sources as the table has slots. For comparison: exact buckets, and
//! a least-recently-used hash with the same memory, and with the same number of entries.
//! Guarantee 1.

use std::{cmp::Reverse, collections::BinaryHeap};

use crate::support::{
    START,
    keys::{Exact, LeastRecentlyUsed, NumberedKeys},
    random::Random,
};

/// Time between two packets of a source at its limit, in nanoseconds: 100 a second.
const INTERVAL: u64 = 10_000_000;
const BURST: u64 = 10;
/// Measured memory of an entry in the kernel's least-recently-used hash, and of a slot in the
/// table.
const HASH_BYTES: usize = 100;
const SLOT_BYTES: usize = 8;

/// Rate of the flood relative to the limit's, in slots of the table.
const RATES: [f64; 7] = [0.1, 0.3, 0.5, 0.75, 1.0, 1.5, 2.0];

/// The results for real sources in one of the tables.
#[derive(Clone, Copy, Default)]
struct Fate {
    good: u64,
    good_passed: u64,
    heavy_passed: u64,
    /// Maximum number of packets by which a heavy source exceeded its exact bucket.
    above: i64,
}

impl Fate {
    fn good_share(&self) -> f64 {
        self.good_passed as f64 / self.good as f64
    }
}

/// The table, the hash with the same memory, the hash with the same number of entries, and exact
/// buckets.
struct Outcome {
    fates: [Fate; 4],
    pressure: u64,
    packets: u64,
}

impl Outcome {
    fn print(&self, rate: f64) {
        let [table, memory, entries, exact] = self.fates;
        let heavy = |fate: Fate| fate.heavy_passed as f64 / exact.heavy_passed as f64;
        println!(
            "{rate:5.2} {:9.3}% {:8.3} {:6} {:8.3}% | {:8.3}% {:8.3} | {:8.3}% {:8.3}",
            100.0 * table.good_share(),
            heavy(table),
            table.above,
            100.0 * self.pressure as f64 / self.packets as f64,
            100.0 * memory.good_share(),
            heavy(memory),
            100.0 * entries.good_share(),
            heavy(entries),
        );
    }
}

const HEAD: &str =
    "flood |  table: good, heavy/due, above, pressure | LRU of its memory | LRU of its entries";

/// Simulates a flood at `rate` for some intervals. Each spoofed source sends several packets in a
/// row.
fn run(slots: usize, rate: f64, in_a_row: usize, intervals: u64, seed: u64) -> Outcome {
    let mut random = Random(seed);
    let (good, heavy) = (slots / 64, slots / 128);
    let known = good + heavy;
    let mut flood: Vec<usize> = (known..known + 4 * slots).collect();
    random.shuffle(&mut flood);
    let keys = known + flood.len();
    let mut table = NumberedKeys::new(INTERVAL, BURST, slots, random.word());
    let in_memory = slots * SLOT_BYTES / HASH_BYTES;
    let mut of_memory = LeastRecentlyUsed::new(INTERVAL, BURST, keys, in_memory);
    let mut of_entries = LeastRecentlyUsed::new(INTERVAL, BURST, keys, slots);
    let mut exact = Exact::new(INTERVAL, BURST, keys);
    let mut fates = [Fate::default(); 4];
    let mut above = vec![[0_i64; 4]; known];

    // The next packet of each source. The flood is the number after all sources.
    let distance = |key: usize| match key {
        key if key < good => 10 * INTERVAL,
        key if key < known => INTERVAL / 3,
        _ => (INTERVAL as f64 / (rate * slots as f64)) as u64,
    };
    let mut next: BinaryHeap<Reverse<(u64, usize)>> = (0..=known)
        .map(|key| Reverse((START + random.below(distance(key)), key)))
        .collect();
    let mut sent = 0;
    let mut packets = 0;
    while let Some(Reverse((now, who))) = next.pop() {
        if now > START + intervals * INTERVAL {
            break;
        }
        let around = distance(who);
        next.push(Reverse((
            now + around / 2 + random.below(around.max(1)),
            who,
        )));
        let key = if who == known {
            sent += 1;
            flood[(sent - 1) / in_a_row % flood.len()]
        } else {
            who
        };
        packets += 1;
        let verdicts = [
            table.offer(key, now),
            of_memory.offer(key, now),
            of_entries.offer(key, now),
            exact.offer(key, now),
        ];
        // Regular sources count after the flood has filled the table.
        let counts = now > START + 20 * INTERVAL;
        for (index, (fate, passed)) in fates.iter_mut().zip(verdicts).enumerate() {
            if who < good {
                fate.good += u64::from(counts);
                fate.good_passed += u64::from(counts && passed);
            } else if who < known {
                fate.heavy_passed += u64::from(passed);
                let above = &mut above[who][index];
                *above += i64::from(passed) - i64::from(verdicts[3]);
                fate.above = fate.above.max(*above);
            }
        }
    }
    Outcome {
        fates,
        pressure: table.shared,
        packets,
    }
}

/// Prints the curve and checks its invariants.
fn survives(slots: usize, in_a_row: usize, intervals: u64) {
    println!("{slots} slots, {in_a_row} in a row from each spoofed source\n{HEAD}");
    let mut last = 1.0;
    for rate in RATES {
        let outcome = run(slots, rate, in_a_row, intervals, 1);
        outcome.print(rate);
        let [table, memory, _, exact] = outcome.fates;
        assert!(table.good > 1_000);
        // Exact buckets never refuse a regular source, or the traffic would be wrong.
        assert_eq!(exact.good_passed, exact.good);
        assert!(rate > 0.3 || table.good_share() >= 0.99, "{rate}");
        assert!(table.good_share() <= last + 0.02, "{rate}");
        last = table.good_share();
        // No flood removes a debt.
        assert_eq!(table.above, 0, "{rate}");
        // The same flood removes debts from a hash with the same memory.
        assert!(rate < 0.3 || memory.above > 2 * BURST as i64, "{rate}");
    }
    assert!(last < 0.99, "no flood was large enough");
}

#[test]
fn one_packet_from_each_spoofed_source() {
    survives(1 << 13, 1, 120);
}

#[test]
fn two_packets_from_each_spoofed_source() {
    survives(1 << 13, 2, 120);
}

#[test]
#[ignore = "takes minutes: the same with 65,536 slots"]
fn a_larger_table() {
    survives(1 << 16, 1, 150);
    survives(1 << 16, 2, 150);
}
