//! Keyed limits.

use weir_abi::{Cost, KeyLine, Protocol, Reason, Rule};
use weir_bucket::SharedMemory;

use crate::support::{
    Host, START, any,
    frames::{from6, ports},
    from4, ipv6, keyed,
    keys::tag_bits,
    table::Table,
    tcp, udp,
};

const MILLISECOND: u64 = 1_000_000;
const HOUR: u64 = 3_600_000 * MILLISECOND;

fn by(source: [u8; 4]) -> Vec<u8> {
    from4(udp(53), source)
}

/// Returns a frame from 2001:db8:a:b:c:d:e:f with these words.
fn by6(words: [u16; 6]) -> Vec<u8> {
    let mut source = [0x20, 1, 0xd, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    for (place, word) in source[4..].as_chunks_mut().0.iter_mut().zip(words) {
        *place = word.to_be_bytes();
    }
    from6(ipv6(17, &ports(53)), source)
}

#[test]
fn a_key_has_its_burst_and_then_its_rate() {
    let mut host = Host::new([(keyed(10 * MILLISECOND, 5), 0)]);
    let frame = udp(53);
    assert_eq!(host.passed(&frame, 20), 5);
    // Exactly one packet passes in each interval, at its first nanosecond.
    for _ in 0..50 {
        host.now += 10 * MILLISECOND - 1;
        assert_eq!(host.decide(&frame), Reason::OverLimit);
        host.now += 1;
        assert_eq!(host.passed(&frame, 3), 1);
    }
    // Half of the burst, and all of it after any longer silence.
    host.now += 25 * MILLISECOND;
    assert_eq!(host.passed(&frame, 20), 2);
    host.now += 25 * MILLISECOND;
    assert_eq!(host.passed(&frame, 20), 3);
    host.now += HOUR;
    assert_eq!(host.passed(&frame, 20), 5);
    let counted = host.counted(0);
    assert_eq!(counted.passed.packets, 5 + 50 + 2 + 3 + 5);
    assert_eq!(counted.passed.packets, counted.passed.tokens);
    assert_eq!(counted.table_pressure + counted.charged_in_vain, 0);
}

#[test]
fn keys_are_independent() {
    let mut host = Host::new([(keyed(MILLISECOND, 3), 0)]);
    for round in 0..4 {
        for last in 0..40 {
            let expected = if round == 0 { 3 } else { 1 };
            assert_eq!(host.passed(&by([198, 18, 7, last]), 5), expected, "{last}");
        }
        host.now += MILLISECOND;
    }
    // Limits are independent too, each with its own hash.
    let other = Rule {
        key_seed: 99,
        ..keyed(MILLISECOND, 2)
    };
    let host = Host::new([(keyed(MILLISECOND, 3), 0), (other, 0)]);
    assert_eq!(host.passed(&udp(53), 5), 2);
    assert_eq!(host.counted(0).refused_elsewhere.packets, 3);
    assert_eq!(host.counted(1).over_limit.packets, 3);
}

#[test]
fn limits_with_the_same_seed_share_their_keys() {
    let rule = keyed(MILLISECOND, 10);
    let host = Host::new([(rule, 0), (rule, 0)]);
    assert_eq!(host.passed(&udp(53), 20), 5);
}

/// Returns true if two frames share a bucket.
fn share(rule: Rule, first: &[u8], second: &[u8]) -> bool {
    let host = Host::new([(rule, 0)]);
    let burst = host.passed(first, 100);
    assert!(burst > 0);
    host.passed(second, 100) == 0
}

#[test]
fn masks_determine_the_key() {
    let whole = keyed(MILLISECOND, 3);
    let network = Rule {
        key_mask4: u32::from_ne_bytes([255, 255, 255, 0]),
        key_mask6: [!0, u32::from_ne_bytes([255, 255, 0, 0]), 0, 0],
        ..whole
    };
    let (near, far) = (by([198, 18, 7, 2]), by([198, 18, 8, 1]));
    let one = by([198, 18, 7, 1]);
    assert!(!share(whole, &one, &near) && !share(whole, &one, &far));
    assert!(share(network, &one, &near) && !share(network, &one, &far));
    // /64 and /48.
    let one = by6([1, 1, 1, 1, 1, 1]);
    let host_bits = by6([1, 1, 2, 2, 2, 2]);
    let subnet = by6([1, 2, 1, 1, 1, 1]);
    let site = by6([2, 1, 1, 1, 1, 1]);
    assert!(share(whole, &one, &host_bits) && !share(whole, &one, &subnet));
    assert!(share(network, &one, &subnet) && !share(network, &one, &site));
    // /128: every word of the address counts.
    let address = Rule {
        key_mask6: [!0; 4],
        ..whole
    };
    for word in 0..6 {
        let mut other = [1; 6];
        other[word] = 2;
        assert!(!share(address, &one, &by6(other)), "word {word}");
    }
    assert!(share(address, &one, &one));
    // Swapping the halves yields another address.
    let (high, low) = (by6([0, 5, 0, 0, 0, 9]), by6([0, 9, 0, 0, 0, 5]));
    assert!(!share(address, &high, &low));
}

#[test]
fn ipv4_and_ipv6_keys_are_separate() {
    // IPv6 sources that contain the word of an IPv4 source, in every position.
    let rule = Rule {
        key_mask6: [!0; 4],
        ..keyed(MILLISECOND, 3)
    };
    let v4 = by([198, 18, 0, 1]);
    for place in 0..4 {
        let mut source = [0; 16];
        source[4 * place..][..4].copy_from_slice(&[198, 18, 0, 1]);
        assert!(!share(rule, &v4, &from6(ipv6(17, &ports(53)), source)));
    }
    let unspecified = from6(ipv6(17, &ports(53)), [0; 16]);
    assert!(!share(rule, &by([0; 4]), &unspecified));
}

#[test]
fn keyed_limits_in_bits() {
    // Slightly more than a nanosecond for each bit: 12,144 bits are a frame of 1,518 bytes.
    let rule = Rule {
        cost: Cost::Bits as u8,
        overhead_bytes: 24,
        key_interval: 5 << 7,
        key_burst_ns: 30_000 * 5 / 2,
        ..keyed(1, 1)
    };
    let frame = |bytes| {
        let mut frame = udp(53);
        frame.resize(bytes, 0);
        frame
    };
    let mut host = Host::new([(rule, 0)]);
    // 1,524 bytes on the wire are 12,192 bits, 30,480 nanoseconds.
    assert_eq!(host.passed(&frame(1_500), 9), 2);
    assert_eq!(host.counted(0).passed.tokens, 2 * 12_192);
    // The rest suffices for 14,040 nanoseconds: 5,616 bits.
    assert_eq!(host.passed(&frame(703 - 24), 9), 0);
    assert_eq!(host.passed(&frame(702 - 24), 9), 1);
    assert_eq!(host.passed(&frame(60), 9), 0);
    host.now += 30_480;
    assert_eq!(host.passed(&frame(1_500), 9), 1);
    // A jumbo frame costs more than the burst and never passes.
    host.now += HOUR;
    assert_eq!(host.passed(&frame(9_014), 9), 0);
}

#[test]
fn keyed_limits_in_connections() {
    let rule = Rule {
        cost: Cost::Connections as u8,
        protocol: Protocol::Tcp as u8,
        ..keyed(MILLISECOND, 2)
    };
    let host = Host::new([(rule, 0)]);
    assert_eq!(host.passed(&tcp(80, 0x10), 10), 10);
    assert_eq!(host.passed(&tcp(80, 0x02), 10), 2);
    assert_eq!(host.passed(&from4(tcp(80, 0x02), [198, 18, 0, 2]), 10), 2);
    assert_eq!(host.passed(&tcp(80, 0x10), 10), 10);
}

#[test]
fn refused_packets_charge_neither_keys_nor_aggregates() {
    // The aggregate limit refuses, so the key is not charged.
    let mut host = Host::new([(keyed(MILLISECOND, 10), 0), (any(), 4)]);
    assert_eq!(host.passed(&udp(53), 50), 4);
    assert_eq!(host.counted(0).refused_elsewhere.packets, 46);
    assert_eq!(host.counted(1).over_limit.packets, 46);
    host.keep_only(0);
    assert_eq!(host.passed(&udp(53), 50), 6);
    // The key refuses, so the aggregate limit is not charged.
    let mut host = Host::new([(keyed(MILLISECOND, 4), 0), (any(), 10)]);
    assert_eq!(host.passed(&udp(53), 50), 4);
    assert_eq!(host.counted(0).over_limit.packets, 46);
    assert_eq!(host.counted(1).refused_elsewhere.packets, 46);
    host.keep_only(1);
    assert_eq!(host.passed(&udp(53), 50), 6);
    // With two keyed limits before it, whichever refuses.
    for (first, second) in [(2, 5), (5, 2)] {
        let other = Rule {
            key_seed: 1,
            ..keyed(MILLISECOND, second)
        };
        let mut host = Host::new([(keyed(MILLISECOND, first), 0), (other, 0), (any(), 100)]);
        assert_eq!(host.passed(&udp(53), 50), 2);
        for (slot, left) in [(0, first - 2), (1, second - 2)] {
            host.keep_only(slot);
            assert_eq!(host.passed(&udp(53), 50) as u64, left, "slot {slot}");
        }
        assert_eq!(host.counted(2).passed.packets, 2);
        for slot in 0..3 {
            assert_eq!(host.counted(slot).charged_in_vain, 0);
        }
    }
}

#[test]
fn keyed_limits_in_shadow_mode() {
    let shadow = Rule {
        shadow: 1,
        ..keyed(MILLISECOND, 3)
    };
    let mut host = Host::new([(shadow, 0), (any(), 8)]);
    assert_eq!(host.passed(&udp(53), 20), 8);
    let counted = host.counted(0);
    assert_eq!((counted.passed.packets, counted.would_drop.packets), (8, 5));
    assert_eq!(counted.over_limit.packets, 0);
    // Packets that it would have dropped are not charged.
    host.now += MILLISECOND;
    host.keep_only(0);
    host.passed(&udp(53), 20);
    assert_eq!(host.counted(0).would_drop.packets, 5 + 19);
}

/// A host whose table has two lines, so that seventeen sources are too many.
fn crowded(rule: Rule) -> Host {
    let mut host = Host::new([(rule, 0)]);
    host.keys = Table::new(2, START);
    host
}

#[test]
fn a_full_table_limits_new_keys_and_keeps_all_debts() {
    let mut host = crowded(keyed(MILLISECOND, 4));
    for source in 0..16 {
        assert_eq!(host.passed(&by([10, 0, 0, source]), 9), 4, "{source}");
    }
    assert_eq!(host.counted(0).table_pressure, 0);
    assert_eq!(host.keys.sweep(host.now), 16);
    // New keys find no free slot, and share slots that are already exhausted.
    for source in 16..200 {
        assert_eq!(host.passed(&by([10, 0, 0, source]), 3), 0, "{source}");
    }
    assert_eq!(host.counted(0).table_pressure, 3 * 184);
    // The debts of the old keys remain.
    for source in 0..16 {
        assert_eq!(host.passed(&by([10, 0, 0, source]), 9), 0, "{source}");
    }
    // All sources together get at most sixteen times the rate.
    let mut passed = 0;
    for _ in 0..100 {
        host.now += MILLISECOND;
        for source in 0..200 {
            passed += host.passed(&by([10, 0, 0, source]), 1);
        }
    }
    assert!(passed <= 16 * 100, "{passed}");
    // After a silence all debts and marks are gone.
    host.now += 4 * MILLISECOND;
    assert_eq!(host.keys.sweep(host.now), 0);
    for source in 200..216 {
        assert_eq!(host.passed(&by([10, 0, 0, source]), 9), 4, "{source}");
    }
}

#[test]
fn the_shared_mark_is_removed_with_its_debt() {
    let mut host = crowded(keyed(MILLISECOND, 4));
    for source in 0..16 {
        host.passed(&by([10, 0, 0, source]), 1);
    }
    // New keys without a slot spend the rest of other slots, and mark them as shared.
    let newcomers = (16..100).map(|source| host.passed(&by([10, 0, 0, source]), 1));
    assert!(newcomers.sum::<usize>() > 16 * 2);
    let pressure = host.counted(0).table_pressure;
    assert_eq!(pressure, 84);
    // At the exact time at which all debts are repaid, without sweeping: half of the old keys
    // return, and have only their own debt.
    host.now += 4 * MILLISECOND;
    for source in (0..8).chain(100..108) {
        assert_eq!(host.passed(&by([10, 0, 0, source]), 9), 4, "{source}");
    }
    assert_eq!(host.counted(0).table_pressure, pressure);
}

#[test]
fn a_key_with_a_zero_tag_has_a_bucket() {
    let rule = keyed(MILLISECOND, 4);
    let sources = (0..1_u32 << 18).map(|number| (0x0b00_0000 + number).to_be_bytes());
    let untagged = sources.filter(|source| tag_bits(rule.key_seed, *source) == 0);
    let mut found = 0;
    for source in untagged {
        found += 1;
        let host = Host::new([(rule, 0)]);
        assert_eq!(host.passed(&by(source), 9), 4);
        assert_eq!(host.keys.sweep(host.now), 1);
        assert_eq!(host.passed(&by(source), 9), 0);
    }
    assert!(found > 2, "{found}");
}

#[test]
fn sweeping_frees_idle_slots_and_keeps_debts() {
    let mut host = Host::new([(keyed(MILLISECOND, 4), 0)]);
    host.passed(&by([10, 0, 0, 1]), 4);
    host.passed(&by([10, 0, 0, 2]), 1);
    assert_eq!(host.keys.sweep(host.now), 2);
    host.now += MILLISECOND;
    assert_eq!(host.keys.sweep(host.now), 1);
    assert_eq!(host.passed(&by([10, 0, 0, 1]), 9), 1);
    assert_eq!(host.passed(&by([10, 0, 0, 2]), 9), 4);
    host.now += 4 * MILLISECOND - 1;
    assert_eq!(host.keys.sweep(host.now), 2);
    host.now += 1;
    assert_eq!(host.keys.sweep(host.now), 0);
    assert_eq!(host.keys.sweep(host.now), 0);
}

#[test]
fn a_swept_slot_is_free_for_a_cpu_with_a_late_clock() {
    let mut host = crowded(keyed(MILLISECOND, 4));
    for source in 0..16 {
        host.passed(&by([10, 0, 0, source]), 4);
    }
    host.now += 4 * MILLISECOND;
    assert_eq!(host.keys.sweep(host.now), 0);
    host.now -= MILLISECOND;
    for source in 16..32 {
        assert_eq!(host.passed(&by([10, 0, 0, source]), 9), 4, "{source}");
    }
    assert_eq!(host.counted(0).table_pressure, 0);
}

/// One packet a day for one key, and some bursts of another one, around every point where the
/// 48-bit time wraps.
#[test]
fn wrapped_times_cause_no_wrong_refusals() {
    const WRAP: u64 = 1 << KeyLine::TIME_BITS;
    // The slowest key: one in 100 seconds, 19.5 hours of burst.
    let slow = 100_000 * MILLISECOND;
    let burst = KeyLine::MAX_DEBT_NS / slow;
    let mut host = Host::new([(keyed(slow, burst), 0)]);
    for multiple in [1, 2, 3, 1_000, (1 << 16) - 1] {
        for offset in [-(HOUR as i64), -1, 0, 1, HOUR as i64] {
            let begin = (multiple * WRAP).wrapping_add_signed(offset);
            host.now = begin;
            host.keys = Table::new(64, host.now);
            assert_eq!(
                host.passed(&udp(53), 1_000) as u64,
                burst,
                "{multiple} {offset}"
            );
            for _ in 0..30 {
                host.now += HOUR;
                assert_eq!(host.passed(&udp(53), 100), 36, "{multiple} {offset}");
            }
        }
    }
}

/// Returns true if one of sixteen sources is refused wrongly, a given time after all slots of a
/// small table were used. The table has room for all of them.
fn is_anyone_blamed(begin: u64, hours: u64) -> bool {
    let mut host = Host::new([(keyed(MILLISECOND, 4), 0)]);
    host.now = begin;
    host.keys = Table::new(4, begin);
    for source in 0..200 {
        host.passed(&by([10, 0, 0, source]), 9);
    }
    host.now += hours * HOUR;
    (0..16).any(|source| host.passed(&by([10, 0, 1, source]), 9) != 4)
}

#[test]
fn without_sweeping_there_are_no_wrong_refusals_for_54_hours() {
    const WRAP: u64 = 1 << KeyLine::TIME_BITS;
    for begin in [WRAP - 1, WRAP, 5 * WRAP - 30 * HOUR, 7 * WRAP + HOUR] {
        for hours in [1, 20, 40, 54] {
            assert!(!is_anyone_blamed(begin, hours), "{begin} {hours}");
        }
        // Later, past times look like future ones.
        assert!(is_anyone_blamed(begin, 60), "{begin}");
        assert!(!is_anyone_blamed(begin, 79), "{begin}");
    }
}

#[test]
fn sweeping_every_two_days_prevents_wrong_refusals() {
    let mut host = Host::new([(keyed(MILLISECOND, 4), 0)]);
    host.keys = Table::new(4, host.now);
    for round in 0..40 {
        for source in 0..16 {
            let frame = by([10, 0, round, source]);
            assert_eq!(host.passed(&frame, 9), 4, "{round} {source}");
        }
        for _ in 0..=round % 3 {
            host.now += 48 * HOUR;
            assert_eq!(host.keys.sweep(host.now), 0);
        }
    }
}

#[test]
fn a_table_that_was_never_swept_causes_wrong_refusals() {
    // This is why the loader sweeps a new table: zero is a valid time.
    let table: Table<SharedMemory> = Table::unswept(64);
    let mut host = Host::new([(keyed(MILLISECOND, 4), 0)]);
    host.keys = table;
    host.now = (1 << KeyLine::TIME_BITS) - HOUR;
    host.passed(&udp(53), 1);
    assert_eq!(host.counted(0).table_pressure, 1);
}
