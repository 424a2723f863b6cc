//! The headroom of a limit that prefers known sources.

use weir_abi::{Candidate, Prepayment, Reason, Rule, maps};
use weir_bucket::{Allowance, KnownEntry, KnownPlace, known_hash};

use crate::support::{
    Host, Random, any,
    frames::{from4, from6, ipv6, ports, udp},
    keyed,
};

const SEED: u64 = 0x1234_5678_9abc_def1;
const CLIENT: [u8; 4] = [198, 51, 100, 7];

fn preferring() -> Rule {
    Rule {
        prefers_known: 1,
        key_seed: SEED,
        ..any()
    }
}

/// Gives a source an allowance with a burst of 16 packets.
fn allow(host: &Host, is_v6: bool, bits: u64) {
    let table = host.known();
    let place = KnownPlace::of(known_hash(SEED, is_v6, bits), table.line_mask());
    let entry = KnownEntry::full(place.tag, Allowance::at_least(1.0), host.now);
    table.line(place.line).set(4, entry);
}

/// Returns a host on which [`CLIENT`] is known.
fn host_with_client(rules: impl IntoIterator<Item = (Rule, u64)>) -> Host {
    let host = Host::new(rules);
    allow(&host, false, u32::from_be_bytes(CLIENT).into());
    host
}

fn client() -> Vec<u8> {
    from4(udp(53), CLIENT)
}

/// Sends one packet from each of many sources, and returns the number that passed.
fn flood(host: &Host, packets: u32) -> usize {
    let frames = (0..packets).map(|number| from4(udp(53), (0x0a00_0000 + number).to_be_bytes()));
    frames.filter(|frame| host.decide(frame).passes()).count()
}

#[test]
fn only_known_sources_use_the_headroom() {
    let host = host_with_client([(preferring(), 100)]);
    assert_eq!(flood(&host, 200), 50);
    assert_eq!(host.passed(&client(), 30), 16, "its allowance");
    let counted = host.counted(0);
    assert_eq!(counted.passed.packets, 66);
    assert_eq!(counted.over_limit.packets, 164);
    assert_eq!(counted.protected_packets, 16);
    assert_eq!(counted.protected_tokens, 16);
    assert_eq!(counted.protected_dropped, 0);
}

#[test]
fn a_limit_without_the_key_ignores_the_table() {
    let rule = Rule {
        prefers_known: 0,
        ..preferring()
    };
    let host = host_with_client([(rule, 100)]);
    assert_eq!(flood(&host, 200), 100);
    assert_eq!(host.passed(&client(), 30), 0);
    assert_eq!(host.candidates.borrow().len(), 0);
}

#[test]
fn packets_above_the_headroom_cost_no_allowance() {
    let host = host_with_client([(preferring(), 100)]);
    assert_eq!(host.passed(&client(), 100), 50 + 16);
}

/// Guarantee 1.
#[test]
fn allowances_add_no_tokens() {
    let host = host_with_client([(preferring(), 10)]);
    assert_eq!(host.passed(&client(), 100), 10);
    let counted = host.counted(0);
    assert_eq!(counted.protected_packets, 16);
    assert_eq!(counted.protected_dropped, 11);
}

#[test]
fn a_full_bucket_admits_any_source() {
    for (burst, passed) in [(1, 1), (2, 1), (3, 2), (4, 2)] {
        let host = Host::new([(preferring(), burst)]);
        assert_eq!(flood(&host, 10), passed, "{burst}");
    }
}

#[test]
fn an_ipv6_source_is_a_64() {
    let host = Host::new([(preferring(), 100)]);
    allow(&host, true, 0x2001_0db8_0000_0001);
    flood(&host, 50);
    let from = |address: u128| {
        from6(
            ipv6(17, &[ports(53), [0; 4]].concat()),
            address.to_be_bytes(),
        )
    };
    assert_eq!(host.passed(&from(0x2001_0db8_0000_0001 << 64 | 7), 10), 10);
    assert_eq!(host.passed(&from(0x2001_0db8_0000_0001 << 64 | 8), 10), 6);
    assert_eq!(host.passed(&from(0x2001_0db8_0000_0002 << 64 | 7), 10), 0);
}

#[test]
fn a_source_that_repeats_is_reported() {
    let host = Host::new([(any(), 1_000), (preferring(), 1)]);
    assert_eq!(host.passed(&client(), 3), 1);
    assert_eq!(host.candidates.borrow().len(), 0);
    assert_eq!(host.passed(&client(), 100), 0);
    let reported = Candidate {
        bits: u32::from_be_bytes(CLIENT).into(),
        slot: 1,
        family: 4,
    };
    assert_eq!(*host.candidates.borrow(), [reported]);
    flood(&host, 10_000);
    assert_eq!(host.candidates.borrow().len(), 1);
}

#[test]
fn packets_over_a_keyed_limit_are_not_looked_up() {
    let host = host_with_client([(keyed(1_000_000_000, 5), 0), (preferring(), 100)]);
    flood(&host, 60);
    assert_eq!(host.passed(&client(), 100), 5);
    assert_eq!(host.counted(1).protected_packets, 5);
    assert_eq!(host.candidates.borrow().len(), 0);
}

#[test]
fn shadow_mode_counts_what_it_would_drop() {
    for is_last in [false, true] {
        let shadow = Rule {
            shadow: 1,
            ..preferring()
        };
        let mut rules = [(any(), 1_000), (any(), 1_000)];
        rules[usize::from(is_last)] = (shadow, 100);
        let host = host_with_client(rules);
        assert_eq!(flood(&host, 200), 200);
        assert_eq!(host.passed(&client(), 30), 30);
        let counted = host.counted(usize::from(is_last));
        assert_eq!(counted.would_drop.packets, 164);
        assert_eq!(counted.protected_packets, 16);
        assert_eq!(flood(&host, 1_000), 770, "the other limit was charged");
    }
}

#[test]
fn the_limit_may_have_any_place_among_others() {
    for seed in 0..200 {
        let mut random = Random(seed);
        let count = 1 + random.below(maps::RULES_PER_SERVICE as u64) as usize;
        let place = random.below(count as u64) as usize;
        let mut rules = vec![(any(), 1_000); count];
        rules[place] = (preferring(), 100);
        let mut host = host_with_client(rules);
        assert_eq!(flood(&host, 200), 50, "seed {seed}");
        assert_eq!(host.passed(&client(), 30), 16, "seed {seed}");
        assert_eq!(host.decide(&client()), Reason::OverLimit, "seed {seed}");
        assert_eq!(host.counted(place).protected_packets, 16, "seed {seed}");
        if place > 0 {
            host.keep_only(0);
            assert_eq!(flood(&host, 1_000), 1_000 - 66, "seed {seed}");
        }
    }
}

#[test]
fn no_tokens_are_prepaid_from_the_headroom() {
    const BURST: u64 = 100_000;
    let rule = Rule {
        prepayment: Prepayment {
            units: 64,
            burst_shift: 9,
            cpu_bits: 1,
        },
        ..preferring()
    };
    let host = host_with_client([(rule, BURST)]);
    let passed = flood(&host, BURST as u32) as u64;
    assert!(host.readings.get() < BURST * 3 / 5, "tokens were prepaid");
    assert!((BURST / 2 - 128..=BURST / 2).contains(&passed), "{passed}");
    assert_eq!(host.passed(&client(), 1), 1);
    assert_eq!(flood(&host, 1_000), 0);
}
