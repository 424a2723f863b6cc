//! The fast path has the same effect as the general one, and takes the common packets.

use proptest::{prelude::*, sample::select, test_runner::RngSeed};
use weir_abi::{
    Ban, BanMap, BannedClient, Cost, InstallRequest, Marks, Operation, PortRange, Prepayment,
    Reason, Rule,
};
use weir_bucket::{Allowance, KnownEntry, KnownPlace, known_hash, multiplier};

use crate::support::{
    START,
    frames::{
        ACK, QUIC_INITIALS, RST, SYN, from4, from6, ipv4, ipv6, tagged, tcp, tcp_header, udp,
        udp_with,
    },
    host::{self, Host, keyed, named, on_port},
    table::Table,
};

const MILLISECOND: u64 = 1_000_000;
const SOURCES: u8 = 40;
const MANAGEMENT_PORT: u16 = 2_181;

/// Each function gives a rule one feature.
const FEATURES: [fn(&mut Rule); 21] = [
    |rule| rule.protocol = 6,
    |rule| rule.protocol = 17,
    |rule| {
        (rule.port_ranges, rule.ports[0]) = (
            1,
            PortRange {
                first: 53,
                last: 67,
            },
        )
    },
    |rule| {
        (rule.port_ranges, rule.ports[9]) = (
            10,
            PortRange {
                first: 443,
                last: 443,
            },
        )
    },
    |rule| {
        (rule.source_port_ranges, rule.source_ports[0]) = (
            1,
            PortRange {
                first: 1_900,
                last: 1_900,
            },
        )
    },
    |rule| rule.tcp_flags = [RST, RST],
    |rule| rule.cost = Cost::Bits as u8,
    |rule| rule.cost = Cost::Connections as u8,
    |rule| (rule.cost, rule.quic) = (Cost::Connections as u8, 1),
    |rule| rule.shadow = 1,
    |rule| rule.source_set = 1,
    |rule| rule.source_set = 2,
    |rule| rule.fragments_only = 1,
    |rule| rule.by_destination = 1,
    |rule| rule.passes_replies = 1,
    |rule| (rule.has_lengths, rule.lengths) = (1, [30, 50]),
    |rule| rule.prefers_known = 1 - rule.keyed,
    |rule| rule.fraction_bits = 4,
    |rule| rule.on_expiry = 1,
    |rule| rule.on_expiry = 2,
    |rule| rule.membership_end_ns = START + 50 * MILLISECOND,
];

fn limits() -> impl Strategy<Value = Vec<(Rule, u64)>> {
    let prepaid = Rule {
        prepayment: Prepayment {
            units: 16,
            burst_shift: 8,
            cpu_bits: 1,
        },
        ..host::any()
    };
    let preferring = Rule {
        prefers_known: 1,
        ..host::any()
    };
    let kinds = vec![
        (host::any(), 30),
        (preferring, 30),
        (prepaid, 100_000),
        (
            Rule {
                prefers_known: 1,
                ..prepaid
            },
            100_000,
        ),
        (keyed(100 * MILLISECOND, 3), 0),
        (keyed(16 * MILLISECOND, 70), 0),
        (keyed(1_000, 2_000), 0),
    ];
    let features = prop::collection::vec(0..FEATURES.len(), 0..3);
    let limit = (select(kinds), features).prop_map(|((mut rule, tokens), features)| {
        features
            .into_iter()
            .for_each(|number| FEATURES[number](&mut rule));
        (rule, tokens)
    });
    let some = |count| prop::collection::vec(limit.clone(), count);
    prop_oneof![9 => some(0..4), 1 => some(4..33)].prop_map(|mut limits| {
        limits.sort_by_key(|(rule, _)| rule.keyed == 0);
        limits
    })
}

fn frames() -> impl Strategy<Value = Vec<u8>> {
    let mut headers = vec![(17, udp_with(&[])), (17, udp_with(&QUIC_INITIALS[0]))];
    headers.extend([SYN, ACK, RST].map(|flags| (6, tcp_header(0, flags))));
    let port = |usual: u16| prop_oneof![3 => Just(usual), 1 => select(vec![53, 67, 68, 546, 547, 1_900, 4_789, 9_000, MANAGEMENT_PORT])];
    let parts = (select(headers), [port(40_000), port(443)], 0..SOURCES);
    let whole = parts.prop_map(|((protocol, mut header), ports, source)| {
        header[..4].copy_from_slice(ports.map(u16::to_be_bytes).as_flattened());
        match source % 4 {
            3 => from6(ipv6(protocol, &header), [source; 16]),
            _ => from4(ipv4(protocol, 0, 5, &header), [source; 4]),
        }
    });
    (whole, 0..16, 12..24_usize, 0..80_usize).prop_map(|(mut frame, damage, position, number)| {
        match damage {
            0 => frame.truncate(number),
            1 | 2 => frame[position] ^= 1 << (number % 8),
            3..6 => frame = tagged(&frame, 0x8100),
            6 => frame = tagged(&tagged(&frame, 0x8100), [0x8100, 0x88a8][number % 2]),
            7 => {
                frame = tagged(&frame, 0x8100);
                frame.truncate(number);
            }
            _ => {}
        }
        frame
    })
}

/// Changes something between two packets. Most numbers change nothing.
fn disturb(host: &mut Host, number: u8) {
    let last = host.rules.len().saturating_sub(1) as u32;
    match number {
        0..20 => host.now += u64::from(number) * MILLISECOND,
        20..24 => host.sampling = [0, 1, 8, 64][usize::from(number % 4)],
        24 => host.is_connected ^= true,
        25 => {
            host.source_sets ^= 1;
            host.listed.values_mut().for_each(|sets| *sets ^= 2);
            host.generation += 2;
        }
        26 if last > 0 => host.keep_only(last),
        27 | 28
            if host.hot.is_empty() && host.rules.first().is_some_and(|rule| rule.keyed != 0) =>
        {
            host.rules[0].hot_alone = u32::from(number % 2);
            for source in 0..8 {
                host.make_hot(0, [source; 4], 20);
            }
        }
        29 => host.ban_maps ^= BanMap::Clients as u32,
        30 => host.ban_maps ^= BanMap::Prefixes6 as u32,
        31 => host.ban_maps ^= BanMap::Prefixes4 as u32,
        32..35 => host.needless_marks = [0, 0, u8::MAX][usize::from(number % 3)],
        35..45 => {
            let grant = InstallRequest {
                operation: Operation::Grant as u16,
                rate_multiplier: multiplier([10_000, 200_000][usize::from(number % 2)]),
                burst: [50, 10_000, 100_000][usize::from(number % 3)],
                expires_ns: host.now + 40 * MILLISECOND,
                ..InstallRequest::default()
            };
            host.install(last, grant);
        }
        _ => {}
    }
}

/// Returns a host with an allow-list, listed and known sources, bans that are not in force yet, and a table that is too small.
fn crowded_host(limits: &[(Rule, u64)]) -> Host {
    let mut host = Host::new(limits.iter().copied());
    host.keys = Table::new(2, START);
    host.management_ports = vec![(MANAGEMENT_PORT.into(), 1)];
    host.management_sources = named(1);
    for source in (0..SOURCES).step_by(3) {
        let word = u32::from_ne_bytes([source; 4]);
        host.listed.insert(word, u64::from(source / 3 % 4));
    }
    for source in (0..SOURCES).step_by(5) {
        for (rule, _) in limits {
            let hash = known_hash(rule.key_seed, false, u32::from_be_bytes([source; 4]).into());
            let place = KnownPlace::of(hash, host.known().line_mask());
            let entry = KnownEntry::full(place.tag, Allowance::at_least(100.0), START);
            host.known()
                .line(place.line)
                .set(usize::from(source % 7), entry);
        }
    }
    let ban = Ban {
        end_ns: u64::MAX,
        own_end_ns: u64::MAX,
        offence_end_ns: 0,
    };
    host.banned_prefix = Some(ban);
    host.banned_clients.insert(
        BannedClient {
            bits: [0; 2],
            family: 4,
        },
        ban,
    );
    host
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_500, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn both_paths_have_the_same_verdicts_counters_and_events(
        limits in limits(),
        bursts in prop::collection::vec((frames(), 1..90, 0..100_u8), 1..60),
    ) {
        let [mut both, mut general] = [(); 2].map(|()| crowded_host(&limits));
        general.makes_plans = false;
        for (frame, packets, disturbance) in bursts {
            disturb(&mut both, disturbance);
            disturb(&mut general, disturbance);
            for _ in 0..packets {
                prop_assert_eq!(both.decide(&frame), general.decide_generally(&frame));
                both.now += 10_000;
                general.now += 10_000;
            }
        }
        prop_assert_eq!(both.totals(), general.totals());
        for slot in 0..limits.len() + both.hot.len() {
            prop_assert_eq!(both.counted(slot), general.counted(slot));
        }
        prop_assert_eq!(both.events, general.events);
        prop_assert_eq!(both.candidates, general.candidates);
    }
}

#[test]
fn the_fast_path_takes_all_but_the_first_packet_of_a_plain_flow() {
    let each = (keyed(100 * MILLISECOND, 2), 0);
    let all = (host::any(), 2);
    for limits in [vec![each], vec![all], vec![each, all]] {
        for frame in [udp(53), tcp(443, SYN), ipv6(6, &tcp_header(443, ACK))] {
            let others = (1..=30).map(|port| (on_port(port), 0));
            let host = Host::new(limits.iter().copied().chain(others));
            assert_eq!(host.decide(&frame), Reason::Admitted);
            assert_eq!(host.decide_fast(&frame), Some(Reason::Admitted));
            assert_eq!(host.decide_fast(&frame), Some(Reason::OverLimit));
        }
    }
}

#[test]
fn destinations_with_other_services_have_other_plans() {
    for (frame, address) in [(udp(53), 30..34), (ipv6(17, &udp_with(&[])), 38..54)] {
        for position in address {
            let mut host = Host::new([(host::any(), 0)]);
            // Some of these destinations have the same entry.
            for byte in 0..=u8::MAX {
                let mut frame = frame.clone();
                frame[position] = byte;
                host.found = (byte % 3 == 0).then_some(0);
                assert_eq!(host.decide(&frame).passes(), host.found.is_none());
            }
        }
    }
}

#[test]
fn a_busy_flow_keeps_its_plan_beside_a_flood_to_all_destinations() {
    let host = Host::new([(on_port(53), 0)]);
    let mut slow = 0;
    for number in 0..=u16::MAX {
        let mut frame = udp(53);
        frame[30..32].copy_from_slice(&number.to_be_bytes());
        host.decide(&frame);
        if host.decide_fast(&udp(53)).is_none() {
            host.decide_generally(&udp(53));
            slow += 1;
        }
    }
    assert!(slow < 2_000, "{slow} packets took the general path");
}

#[test]
fn the_fast_path_takes_floods_under_an_edge_policy() {
    let each = Rule {
        port_ranges: 1,
        ports: on_port(53).ports,
        ..keyed(2 * MILLISECOND, 50)
    };
    let all = Rule {
        prefers_known: 1,
        ..on_port(53)
    };
    let block = Rule {
        source_set: 1,
        passes_replies: 1,
        ..host::any()
    };
    let mut host = Host::new([(each, 0), (all, 0), (block, 0)]);
    host.make_hot(0, [203, 0, 113, 1], 5);
    host.ban_maps = BanMap::Clients as u32;
    let frame = |source: u16, port| {
        let [high, low] = source.to_be_bytes();
        tagged(&from4(udp(port), [10, high, low, 1]), 0x8100)
    };
    host.decide(&frame(0, 53));
    host.decide(&frame(0, 54));
    for (number, marks) in (10_000..12_000).zip([0, !Marks::HOT_KEY.0].into_iter().cycle()) {
        host.needless_marks = marks;
        assert_eq!(
            host.decide_fast(&frame(number, 53)),
            Some(Reason::OverLimit)
        );
        assert_eq!(
            host.decide_fast(&frame(number, number)),
            Some(Reason::NoMatch)
        );
    }
}

#[test]
fn listed_and_unlisted_sources_of_a_flow_both_have_plans() {
    let mut host = Host::new([(
        Rule {
            source_set: 1,
            ..host::any()
        },
        0,
    )]);
    host.listed.insert(u32::from_ne_bytes([1; 4]), 1);
    let [listed, unlisted] = [1, 2].map(|source| from4(udp(53), [source; 4]));
    for _ in 0..2 {
        host.decide(&listed);
    }
    assert_eq!(host.decide_fast(&listed), Some(Reason::OverLimit));
    assert_eq!(host.decide_fast(&unlisted), Some(Reason::NoMatch));
}

#[test]
fn a_key_in_its_second_line_is_refused_before_the_aggregate_limit_is_charged() {
    // So many keys crowd some of the 64 lines.
    const KEYS: u32 = 330;
    let host = Host::new([(keyed(1_000 * MILLISECOND, 1), 0), (host::any(), 1_000)]);
    for expected in [Reason::Admitted, Reason::OverLimit] {
        for source in 0..KEYS {
            assert_eq!(host.decide(&from4(udp(53), source.to_be_bytes())), expected);
        }
    }
    assert_eq!(host.counted(1).charged_in_vain, 0);
}
