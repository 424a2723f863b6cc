//! Allowances, candidates and the headroom.

use std::sync::atomic::{AtomicU64, Ordering};

use proptest::prelude::*;
use weir_bucket::{
    Allowance, KnownEntry, KnownLine, KnownPlace, KnownTable, MAX_REPORTS_PER_SECOND,
    PACKET_BITS_OF_BIT_LIMITS, SharedMemory, headroom, known_hash, may_report,
};

const MS: u64 = 1_000_000;
const SECOND: u64 = 1_000 * MS;
const START: u64 = 100 * SECOND;
const TAG: u32 = 0xabcde;

fn one_line() -> [AtomicU64; KnownLine::WORDS] {
    Default::default()
}

#[test]
fn allowances_are_the_next_power_of_two() {
    let rates = [0.0, 0.0625, 0.063, 1.0, 1.01, 16.0, 1_000.0, f64::NAN];
    assert_eq!(
        rates.map(|rate| Allowance::at_least(rate).rate()),
        [0.0625, 0.0625, 0.125, 1.0, 2.0, 16.0, 1_024.0, 0.0625]
    );
    assert_eq!(Allowance::at_least(f64::INFINITY), Allowance::MAX);
    assert_eq!(Allowance::MAX.doubled(), Allowance::MAX);
    assert_eq!(Allowance::SUSPENDED.rate(), 0.0);
}

#[test]
fn the_burst_is_a_second_or_sixteen_packets() {
    for (rate, tokens, packet_bits, burst) in [
        (0.0625, 1, 0, 16),
        (4.0, 1, 0, 16),
        (64.0, 1, 0, 64),
        (1_024.0, 1 << 14, PACKET_BITS_OF_BIT_LIMITS, 16),
        (1_048_576.0, 12_000, PACKET_BITS_OF_BIT_LIMITS, 87),
        // A merged packet of 64 KiB exceeds the burst.
        (16_384.0, 1 << 19, PACKET_BITS_OF_BIT_LIMITS, 1),
    ] {
        let words = one_line();
        let line = KnownTable::new(&words).line(0);
        line.set(6, KnownEntry::full(TAG, Allowance::at_least(rate), START));
        let passed = (0..1_000).filter(|_| line.charge(TAG, tokens, packet_bits, START));
        assert_eq!(passed.count(), burst, "{rate}");
    }
}

#[test]
fn only_sources_with_an_allowance_are_protected() {
    let words = one_line();
    let line = KnownTable::new(&words).line(0);
    let allowance = Allowance::at_least(16.0);
    line.set(0, KnownEntry::with_packets(TAG, allowance, 4, 0, START));
    line.set(1, KnownEntry::full(TAG + 1, Allowance::SUSPENDED, START));
    let passed = |tag| (0..20).filter(|_| line.charge(tag, 1, 0, START)).count();
    assert_eq!([TAG, TAG + 1, TAG + 2].map(passed), [4, 0, 0]);
    line.clear(0);
    assert!(!line.charge(TAG, 1, 0, START + SECOND));
    assert_eq!(line.entry(0), None);
}

#[test]
fn a_cpu_with_an_earlier_clock_does_not_refill_the_bucket() {
    let words = one_line();
    let line = KnownTable::new(&words).line(0);
    let empty = KnownEntry::with_packets(TAG, Allowance::at_least(16.0), 0, 0, START);
    line.set(0, empty);
    assert!(!line.charge(TAG, 1, 0, START - MS));
    assert_eq!(empty.idle_ns(START), -(SECOND as i64));
    assert_eq!(empty.idle_ns(START + 61 * SECOND), 60 * SECOND as i64);
}

#[test]
fn a_candidate_is_reported_at_its_third_packet_and_once_a_second() {
    let words = one_line();
    let line = KnownTable::new(&words).line(0);
    let reports = (0..30).filter(|tenth| line.note_candidate(TAG, START + tenth * 100 * MS));
    assert_eq!(Vec::from_iter(reports), [2, 14, 26]);
}

#[test]
fn a_candidate_keeps_its_word_for_two_seconds() {
    let words = one_line();
    let line = KnownTable::new(&words).line(0);
    assert!(!line.note_candidate(TAG, START));
    for ms in 1..1_999 {
        assert!(!line.note_candidate(1 + ms as u32 % 5, START + ms * MS));
    }
    assert!(!line.note_candidate(TAG, START + 1_999 * MS));
    assert!(line.note_candidate(TAG, START + 1_999 * MS));
    let is_slow_reported =
        (10..20).any(|number| line.note_candidate(TAG, START + number * 1_100 * MS));
    assert!(!is_slow_reported);
}

#[test]
fn reports_have_a_bounded_rate() {
    let mut word = 0;
    // SAFETY: the word is a local variable.
    let mut report = |now| unsafe { may_report::<SharedMemory>(&raw mut word, now) };
    let reports = (0..1_000_000).filter(|micros| report(START + micros * 1_000));
    let expected = MAX_REPORTS_PER_SECOND * 11 / 10;
    assert!((reports.count() as u64).abs_diff(expected) <= 1);
}

#[test]
fn a_million_sources_fit_into_16_mib() {
    let lines = KnownLine::lines_for(1_000_000);
    assert_eq!(lines as usize * size_of::<KnownLine>(), 16 << 20);
    let mut loads = vec![0_usize; lines as usize];
    for address in 0..1_000_000 {
        loads[KnownPlace::of(known_hash(7, false, address), lines - 1).line as usize] += 1;
    }
    let excess = |load: &usize| load.saturating_sub(KnownLine::SOURCES);
    let without_room: usize = loads.iter().map(excess).sum();
    assert!(without_room < 18_000, "{without_room}");
}

proptest! {
    #[test]
    fn a_source_gets_its_rate_at_any_time(code in 1_u8..18, start in 0_u64..1 << 60) {
        let allowance = Allowance::from_code(code);
        let words = one_line();
        let line = KnownTable::new(&words).line(0);
        line.set(3, KnownEntry::with_packets(TAG, allowance, 0, 0, start));
        // The source sends four times its rate, for as long as 500 packets take.
        let gap = (1e9 / allowance.rate() / 4.0) as u64;
        let passed = (1..=2_000).filter(|number| line.charge(TAG, 1, 0, start + number * gap));
        let passed = passed.count();
        prop_assert!((499..=501).contains(&passed), "{passed}");
    }

    #[test]
    fn the_headroom_leaves_room_for_one_packet(burst in 0_u64..1_000, cost in 0_u64..1_000) {
        let kept = headroom(burst, cost);
        prop_assert!(kept + cost <= burst.max(cost));
        prop_assert!(kept == burst / 2 || 2 * cost > burst);
    }
}

#[test]
fn the_notes_of_a_line_do_not_grow_with_the_flood() {
    const SECONDS: u64 = 20;
    for (sources, most) in [(1, 3 * SECONDS), (1 << 19, SECONDS / 2)] {
        for interval in [10 * MS, 100_000] {
            let words = one_line();
            let line = KnownTable::new(&words).line(0);
            let writes = (0..SECONDS * SECOND / interval).filter(|number| {
                let before = words[0].load(Ordering::Relaxed);
                let _ =
                    line.note_candidate(1 + *number as u32 % sources, START + number * interval);
                words[0].load(Ordering::Relaxed) != before
            });
            let writes = writes.count() as u64;
            assert!(
                (most - 3..=most).contains(&writes),
                "{sources} sources, {interval} ns: {writes}"
            );
        }
    }
}
