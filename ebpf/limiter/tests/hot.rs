//! Hot keys, which have leased buckets.
//! Guarantee 1.

use weir_abi::{Cost, HotKey, Marks, Reason, Rule, TokenTally};

use crate::support::{Host, any, frames::from6, from4, ipv6, keyed, udp};

const MILLISECOND: u64 = 1_000_000;
const SECOND: u64 = 1_000 * MILLISECOND;
/// Burst of each key's other bucket.
const COLD: u64 = 3;

fn source(number: u8) -> [u8; 4] {
    [10, 0, 0, number]
}

fn by(number: u8) -> Vec<u8> {
    from4(udp(53), source(number))
}

fn strict() -> Rule {
    keyed(SECOND, COLD)
}

fn elastic() -> Rule {
    Rule {
        hot_alone: 1,
        ..strict()
    }
}

#[test]
fn a_strict_hot_key_may_spend_its_leased_and_its_unleased_bucket() {
    let mut host = Host::new([(strict(), 0)]);
    let hot = host.make_hot(0, source(1), 5) as usize;
    assert_eq!(host.passed(&by(1), 100), 5 + COLD as usize);
    assert_eq!(host.passed(&by(2), 100), COLD as usize, "another key");
    let (key, all) = (host.counted(hot), host.counted(0));
    assert_eq!((key.passed.packets, key.over_limit.packets), (5, 95));
    assert_eq!((all.passed.packets, all.over_limit.packets), (11, 189));
    // Its other bucket refills, independently of the leased one.
    host.now += SECOND;
    assert_eq!(host.passed(&by(1), 100), 1);
}

#[test]
fn the_unleased_bucket_is_charged_only_after_the_leased_one_refused() {
    let mut host = Host::new([(strict(), 0)]);
    host.make_hot(0, source(1), 5);
    assert_eq!(host.passed(&by(1), 5), 5);
    host.hot.clear();
    assert_eq!(host.passed(&by(1), 100), COLD as usize, "all of it is left");
}

#[test]
fn an_elastic_hot_key_may_spend_only_its_leased_bucket() {
    let mut host = Host::new([(elastic(), 0)]);
    let hot = host.make_hot(0, source(1), 5) as usize;
    assert_eq!(host.passed(&by(1), 100), 5);
    host.now += 100 * SECOND;
    assert_eq!(host.passed(&by(1), 100), 0, "nothing comes in");
    assert_eq!(host.passed(&by(2), 100), COLD as usize, "another key");
    assert_eq!(host.counted(hot).over_limit.packets, 195);
    // It is a regular key again.
    host.hot.clear();
    assert_eq!(host.passed(&by(1), 100), COLD as usize);
}

#[test]
fn limits_without_hot_keys_cause_no_lookup() {
    let mut host = Host::new([(strict(), 0), (any(), 1_000)]);
    host.make_hot(0, source(1), 5);
    host.rules[0].hot_keys = 0;
    assert_eq!(host.passed(&by(1), 100), COLD as usize);
    assert_eq!(host.hot_searches.get(), 0);
    host.rules[0].hot_keys = 1;
    assert_eq!(host.passed(&by(1), 100), 5);
    assert_eq!(host.hot_searches.get(), 100);
}

#[test]
fn a_failed_lookup_of_a_hot_key_changes_nothing() {
    for rule in [strict(), elastic(), keyed(MILLISECOND, COLD)] {
        let [mut looks, mut not] = [1, 0].map(|hot_keys| {
            let mut host = Host::new([(rule, 0), (any(), 20)]);
            host.rules[0].hot_keys = hot_keys;
            host.needless_marks = Marks::HOT_KEY.0;
            host
        });
        for packet in 0..200_u64 {
            looks.now += packet * MILLISECOND / 50;
            not.now = looks.now;
            let frame = by((packet % 7) as u8);
            assert_eq!(looks.decide(&frame), not.decide(&frame));
        }
        assert_eq!(looks.counted(0), not.counted(0));
        assert_eq!(looks.readings, not.readings);
        assert_eq!((looks.hot_searches.get(), not.hot_searches.get()), (200, 0));
    }
}

#[test]
fn keys_are_networks_and_each_family_has_its_own() {
    let rule = Rule {
        key_mask4: u32::from_ne_bytes([255, 255, 255, 0]),
        ..elastic()
    };
    let mut host = Host::new([(rule, 0)]);
    host.make_hot(0, source(1), 5);
    assert_eq!(host.passed(&by(1), 3), 3);
    assert_eq!(host.passed(&by(2), 100), 2, "the same network");
    let network = [0x0a00_0000_u32.to_be(), 0x20, 0, 0];
    let twin = HotKey {
        slot: 0,
        family: 6,
        source: network,
    };
    let hot4 = *host.hot.values().next().unwrap();
    host.make_hot_at(0, [11, 0, 0, 0], hot4 + 1, 7);
    let other = host.hot.pop_last().unwrap();
    host.hot.insert(twin, other.1);
    let mut address = [0; 16];
    for (bytes, word) in address.as_chunks_mut().0.iter_mut().zip(network) {
        *bytes = word.to_ne_bytes();
    }
    address[15] = 9;
    let frame = from6(ipv6(17, &udp(53)[34..]), address);
    assert_eq!(host.passed(&frame, 100), 7, "the upper half is the key");
    assert_eq!(host.passed(&by(1), 100), 0);
}

#[test]
fn bits_are_charged_in_the_limits_units() {
    let rule = Rule {
        cost: Cost::Bits as u8,
        fraction_bits: 4,
        key_burst_ns: 0,
        ..strict()
    };
    let mut host = Host::new([(rule, 0)]);
    let bits = 8 * by(1).len() as u64;
    let hot = host.make_hot(0, source(1), 10 * bits + bits / 2) as usize;
    assert_eq!(host.passed(&by(1), 100), 10);
    assert_eq!(host.counted(hot).passed.tokens, 10 * bits);
}

#[test]
fn a_refusal_by_another_limit_does_not_charge_the_leased_bucket() {
    let mut host = Host::new([(strict(), 0), (any(), 0)]);
    let hot = host.make_hot(0, source(1), 5) as usize;
    assert_eq!(host.passed(&by(1), 100), 0);
    assert_eq!(host.counted(hot).refused_elsewhere.packets, 100);
    host.keep_only(0);
    assert_eq!(host.passed(&by(1), 100), 5 + COLD as usize);
}

#[test]
fn a_hot_key_in_shadow_mode_counts_the_packets_that_it_would_drop() {
    let rule = Rule {
        shadow: 1,
        ..elastic()
    };
    let mut host = Host::new([(rule, 0)]);
    let hot = host.make_hot(0, source(1), 5) as usize;
    assert_eq!(host.passed(&by(1), 100), 100);
    assert_eq!(host.counted(hot).would_drop.packets, 95);
}

/// The early drop must not ignore a new grant.
#[test]
fn the_leased_bucket_is_checked_even_if_the_other_one_is_far_over() {
    let mut host = Host::new([(keyed(10 * SECOND, 1), 0)]);
    assert_eq!(host.passed(&by(1), 100), 1);
    let readings = host.readings.get();
    assert!(readings < 10, "the early drop applies");
    host.make_hot(0, source(1), 5);
    assert_eq!(host.passed(&by(1), 100), 5);
}

#[test]
fn the_counters_of_a_hot_key_are_its_part_of_the_limits() {
    let rules = [(elastic(), 0), (elastic(), 0), (any(), 30)];
    let mut host = Host::new(rules);
    // One is hot by the first limit, one by the second, and one by both.
    let hot = [(0, 1), (1, 2), (0, 3), (1, 3)].map(|(slot, number)| {
        (
            slot,
            number,
            host.make_hot(slot, source(number), 4) as usize,
        )
    });
    let mut of_key = [[0_u64; 2]; 5];
    for packet in 0..400_u64 {
        host.now += 3 * MILLISECOND * (packet % 5);
        let number = (packet % 4) as usize + 1;
        let passes = host.decide(&by(number as u8)).passes();
        of_key[number][usize::from(passes)] += 1;
    }
    let packets = |tally: &TokenTally| tally.packets;
    for (_, number, slot) in hot {
        let counted = host.counted(slot);
        let dropped = [
            &counted.over_limit,
            &counted.contended,
            &counted.refused_elsewhere,
        ];
        let dropped: u64 = dropped.into_iter().map(packets).sum();
        assert_eq!([dropped, packets(&counted.passed)], of_key[number as usize]);
    }
    for slot in [0, 1] {
        let offered = host.counted(slot);
        let passed = of_key.iter().map(|[_, passed]| passed).sum::<u64>();
        assert_eq!(offered.passed.packets, passed);
    }
}

#[test]
fn an_event_says_which_bucket_refused() {
    let mut host = Host::new([(strict(), 0)]);
    host.sampling = 1;
    let hot = host.make_hot(0, source(1), 0);
    assert_eq!(host.passed(&by(1), 10), COLD as usize);
    host.rules[0].hot_alone = 1;
    assert_eq!(host.decide(&by(1)), Reason::OverLimit);
    let events = host.events.borrow();
    let [.., by_share, by_lease] = events.as_slice() else {
        panic!("{events:?}")
    };
    assert_eq!((by_share.slot, by_share.hot), (0, 0));
    assert_eq!(by_share.over, SECOND, "nanoseconds");
    assert_eq!((by_lease.slot, by_lease.hot), (0, 1));
    assert_eq!(by_lease.over, 1, "units");
    assert_ne!(hot, 0);
}
