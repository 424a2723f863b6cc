//! Bans in the kernel's maps.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
};

use weir_abi::{BannedClient, Reason};
use weir_loader::{BanEnds, Clock, Dataplane, LoadOptions, ManagementEntry, PeerEntry};
use weir_model::{
    LimitId, Nanos, PolicyVersion,
    policy::{PortRange, Protocol},
    prefix::Prefix,
};

use crate::{
    kernel_support::{
        TestHost, frames, policy, stingy,
        upgrade::{Build, Loaded},
    },
    random::Random,
};

const SECOND: u64 = 1_000_000_000;
const SYN: u8 = 0x02;
const ACK: u8 = 0x10;
const START: Nanos = Nanos(1_000 * SECOND);

fn prefix(text: &str) -> Prefix {
    text.parse().unwrap()
}

fn frame(source: IpAddr, port: u16) -> Vec<u8> {
    let destination = if source.is_ipv4() {
        "192.0.2.1"
    } else {
        "2001:db8::1"
    };
    frames::udp(source, destination.parse().unwrap(), (4_000, port), 80)
}

fn passes(dataplane: &Dataplane, source: &str) -> bool {
    dataplane
        .run_frame(&frame(source.parse().unwrap(), 53))
        .unwrap()
}

/// Returns a segment with these flags.
fn segment(source: IpAddr, port: u16, flags: u8) -> Vec<u8> {
    let destination = if source.is_ipv4() {
        "192.0.2.1"
    } else {
        "2001:db8::1"
    };
    let mut header = [0; 20];
    header[..2].copy_from_slice(&4_000_u16.to_be_bytes());
    header[2..4].copy_from_slice(&port.to_be_bytes());
    header[12..14].copy_from_slice(&[5 << 4, flags]);
    frames::ip(source, destination.parse().unwrap(), 6, &header, 80)
}

/// Loads a list whose ports 22 and 7946 yield, as those of the default one do. Port 179 does not.
fn load_with_management(host: &TestHost) -> Dataplane {
    let entry = |port, yields| ManagementEntry {
        ports: vec![PortRange {
            first: port,
            last: port,
        }],
        yields,
        ..ManagementEntry::default()
    };
    let options = LoadOptions {
        clock: Clock::Test,
        management: vec![entry(22, true), entry(7_946, true), entry(179, false)],
        peers: vec![PeerEntry {
            ports: vec![7_946],
            addresses: ["198.18.0.8".parse().unwrap()].into(),
        }],
        ..host.options(&[])
    };
    host.load(&options).unwrap()
}

fn write_all(dataplane: &mut Dataplane, now: Nanos) {
    while dataplane.write_bans(now).unwrap() > 0 {}
}

/// Returns one of few addresses, which differ in bits all over the range that bans can have.
fn an_address(random: &mut Random) -> IpAddr {
    match random.below(2) {
        0 => IpAddr::V4((0xc612_0000 | random.word() as u32 & 0x8481).into()),
        // The first word is that of an IPv4 address, which must stay another client.
        _ => IpAddr::V6(
            (u128::from(0xc612_0000_0000_0000 | random.word() & 0x8040_0201) << 64 | 9).into(),
        ),
    }
}

fn is_client(prefix: Prefix) -> bool {
    prefix.length() == if prefix.address().is_ipv4() { 32 } else { 64 }
}

fn a_prefix(random: &mut Random) -> Prefix {
    let address = an_address(random);
    let lengths: &[u8] = match address {
        IpAddr::V4(_) => &[16, 17, 22, 25, 31, 32, 32],
        IpAddr::V6(_) => &[32, 33, 42, 55, 63, 64, 64],
    };
    Prefix::containing(address, *random.pick(lengths)).unwrap()
}

#[test]
fn verdicts_equal_a_linear_search_of_nested_prefixes() {
    TestHost::run(|host| {
        let seed = 0xba22;
        let mut random = Random(seed);
        let mut dataplane = load_with_management(host);
        let mut expected: BTreeMap<Prefix, BanEnds> = BTreeMap::new();
        let mut now = START;
        let mut verdicts = [0; 2];
        for step in 0..3_000 {
            let prefix = a_prefix(&mut random);
            let end = match random.below(3) {
                0 => Nanos::ZERO,
                _ => Nanos(now.0 + random.below(4 * SECOND)),
            };
            let ends = expected.entry(prefix).or_default();
            if matches!(prefix.length(), 64) && random.below(2) == 0 {
                ends.offence = end;
                dataplane.set_offence(prefix, end);
            } else if random.below(3) == 0 {
                ends.excess = end;
                dataplane.set_excess(prefix, end);
            } else {
                ends.ban = end;
                dataplane.set_ban(prefix, end);
            }
            write_all(&mut dataplane, now);
            // Bans also end without user space.
            now.0 += random.below(SECOND / 2);
            dataplane.set_test_clock(now).unwrap();
            if step % 500 == 499 {
                drop(dataplane);
                dataplane = load_with_management(host);
                dataplane.set_test_clock(now).unwrap();
                // The entry of a client loses an excess that ends before another of its drops.
                let clients = expected.iter_mut();
                for (_, ends) in clients.filter(|(prefix, _)| is_client(**prefix)) {
                    if ends.excess <= ends.ban.max(ends.offence) {
                        ends.excess = Nanos::ZERO;
                    }
                }
            }
            for _ in 0..8 {
                let source = an_address(&mut random);
                let client = Prefix::containing(source, if source.is_ipv4() { 32 } else { 128 });
                let is_banned = expected.iter().any(|(prefix, ends)| {
                    prefix.contains(client.unwrap())
                        && now < ends.ban.max(ends.offence).max(ends.excess)
                });
                let passes = dataplane.run_frame(&frame(source, 53)).unwrap();
                assert_eq!(passes, !is_banned, "seed {seed}, step {step}: {source}");
                verdicts[usize::from(passes)] += 1;

                let has_stored_ban = (expected.iter())
                    .any(|(prefix, ends)| prefix.contains(client.unwrap()) && now < ends.ban);
                let opens = dataplane.run_frame(&segment(source, 22, SYN)).unwrap();
                assert_eq!(opens, !has_stored_ban, "seed {seed}, step {step}: {source}");
            }
        }
        assert!(verdicts.iter().all(|count| *count > 3_000), "{verdicts:?}");
        write_all(&mut dataplane, Nanos(now.0 + 5 * SECOND));
        drop(dataplane);
        assert_eq!(host.load_detached().bans(), &BTreeMap::new());
    });
}

#[test]
fn a_ban_spares_management_costs_no_token_and_ends_on_time() {
    TestHost::run(|host| {
        let ssh = ManagementEntry {
            ports: vec![PortRange {
                first: 22,
                last: 22,
            }],
            ..ManagementEntry::default()
        };
        let options = LoadOptions {
            clock: Clock::Test,
            management: vec![ssh],
            ..host.options(&[])
        };
        let mut dataplane = host.load(&options).unwrap();
        dataplane.set_test_clock(START).unwrap();
        dataplane
            .activate(&policy([stingy(100)]), PolicyVersion(1))
            .unwrap();
        let end = Nanos(START.0 + 60 * SECOND);
        dataplane.set_ban(prefix("198.18.0.7"), end);
        dataplane.set_offence(prefix("198.18.0.8"), end);
        write_all(&mut dataplane, START);
        for now in [START.0, end.0 - 5_000_000, end.0 - 1] {
            dataplane.set_test_clock(Nanos(now)).unwrap();
            assert!(!passes(&dataplane, "198.18.0.7") && !passes(&dataplane, "198.18.0.8"));
        }
        let to_ssh = frame("198.18.0.7".parse().unwrap(), 22);
        assert!(dataplane.run_frame(&to_ssh).unwrap());
        let counters = dataplane.counters().unwrap();
        assert_eq!(counters.of(Reason::Banned).packets, 6);
        assert_eq!(counters.totals.offender_packets, 3);
        let limit = dataplane.count(LimitId::of("stingy")).unwrap().unwrap();
        assert_eq!(limit.offered_tokens(), 0);

        dataplane.set_test_clock(end).unwrap();
        assert!(passes(&dataplane, "198.18.0.7") && passes(&dataplane, "198.18.0.8"));
    });
}

#[test]
fn a_stored_ban_stops_only_new_connections_through_entries_that_yield() {
    TestHost::run(|host| {
        let mut dataplane = load_with_management(host);
        dataplane.set_test_clock(START).unwrap();
        dataplane.set_ban(prefix("198.18.0.0/24"), Nanos(START.0 + SECOND));
        write_all(&mut dataplane, START);
        let [stranger, member] = ["198.18.0.7", "198.18.0.8"].map(|text| text.parse().unwrap());
        for (frame, passes, case) in [
            (segment(stranger, 22, SYN), false, "a new connection"),
            (segment(stranger, 22, SYN | 0xc0), false, "one with ECN"),
            (segment(stranger, 22, ACK), true, "an established one"),
            (frame(stranger, 22), true, "a datagram"),
            (segment(stranger, 179, SYN), true, "a firm entry"),
            (segment(stranger, 7_946, SYN), false, "the fleet's port"),
            (segment(member, 7_946, SYN), true, "that for a member"),
            (segment(member, 22, SYN), false, "another port for it"),
        ] {
            assert_eq!(dataplane.run_frame(&frame).unwrap(), passes, "{case}");
        }
        assert_eq!(dataplane.counters().unwrap().of(Reason::Banned).packets, 4);
    });
}

#[test]
fn packets_that_a_limit_has_banned_are_sampled_and_not_charged() {
    TestHost::run(|host| {
        let mut dns = stingy(1_000);
        dns.matches.protocol = Protocol::Udp;
        dns.matches.ports = vec![PortRange {
            first: 53,
            last: 53,
        }];
        let mut dataplane = host.load_detached();
        dataplane.set_test_clock(START).unwrap();
        let end = Nanos(START.0 + 60 * SECOND);
        for banned in ["198.18.0.7", "198.19.7.0/24", "2001:db8:7::/64"] {
            dataplane.set_excess(prefix(banned), end);
        }
        dataplane.set_ban(prefix("198.18.0.8"), end);
        dataplane.set_offence(prefix("198.18.0.9"), end);
        write_all(&mut dataplane, START);
        let before = dataplane.bans().clone();
        drop(dataplane);
        let mut dataplane = host.load_detached();
        assert_eq!(dataplane.bans(), &before);
        dataplane.set_test_clock(START).unwrap();
        dataplane
            .activate(&policy([dns]), PolicyVersion(1))
            .unwrap();

        dataplane.set_sampling(1);
        let sources = ["198.18.0.7", "198.19.7.1", "2001:db8:7::1"];
        for source in sources {
            assert!(!passes(&dataplane, source));
            let to_other_port = frame(source.parse().unwrap(), 80);
            assert!(!dataplane.run_frame(&to_other_port).unwrap());
        }
        assert!(!passes(&dataplane, "198.18.0.8") && !passes(&dataplane, "198.18.0.9"));
        let samples = dataplane.samples(100);
        let sampled = Vec::from_iter(samples.iter().map(|sample| sample.source.to_string()));
        assert_eq!(sampled, sources);
        for sample in samples {
            assert_eq!(sample.reason, Reason::BannedByLimit);
            assert_eq!(sample.limits, [LimitId::of("stingy")]);
        }

        dataplane.set_sampling(8);
        for _ in 0..100 {
            assert!(!passes(&dataplane, "198.18.0.7"));
        }
        let samples = dataplane.samples(100);
        assert!((1..=25).contains(&samples.len()), "{samples:?}");
        let counters = dataplane.counters().unwrap();
        assert_eq!(counters.of(Reason::BannedByLimit).packets, 106);
        assert_eq!(counters.of(Reason::Banned).packets, 2);
        assert_eq!(counters.totals.offender_packets, 1);
        let limit = dataplane.count(LimitId::of("stingy")).unwrap().unwrap();
        assert_eq!(limit.offered_tokens(), 0);

        // A new limit begins with an empty bucket.
        dataplane.set_test_clock(Nanos(end.0 - 1)).unwrap();
        assert!(passes(&dataplane, "198.18.0.10"));
        dataplane.set_test_clock(end).unwrap();
        assert!(sources.iter().all(|source| passes(&dataplane, source)));
    });
}

#[test]
fn an_unban_keeps_a_ban_with_the_same_bit_in_the_filter() {
    let bit_of = |number: u32| {
        BannedClient {
            bits: [number.to_be(), 0],
            family: 4,
        }
        .filter_bit()
    };
    let one = 0xc612_0007;
    let other = (one + 1..).find(|other| bit_of(*other) == bit_of(one));
    let [one, other] = [one, other.unwrap()].map(|number| Ipv4Addr::from(number).to_string());
    TestHost::run(|host| {
        let mut dataplane = host.load_detached();
        for (address, end, expected) in [
            (&one, Nanos::NEVER, [false, true]),
            (&other, Nanos::NEVER, [false, false]),
            (&one, Nanos::ZERO, [true, false]),
            (&other, Nanos::ZERO, [true, true]),
        ] {
            dataplane.set_ban(prefix(address), end);
            write_all(&mut dataplane, START);
            assert_eq!(
                [&one, &other].map(|source| passes(&dataplane, source)),
                expected
            );
        }
    });
}

#[test]
fn an_import_is_written_in_parts_and_keeps_the_sampling() {
    TestHost::run(|host| {
        let mut dataplane = host.load_detached();
        dataplane
            .activate(&policy([stingy(1)]), PolicyVersion(1))
            .unwrap();
        dataplane.set_sampling(1);
        for number in 0..4_500_u32 {
            let address = IpAddr::V4((0xc612_0000 + number).into());
            dataplane.set_ban(Prefix::containing(address, 32).unwrap(), Nanos::NEVER);
        }
        let waiting = [(); 3].map(|()| dataplane.write_bans(START).unwrap());
        assert_eq!(waiting, [2_500, 500, 0]);
        for source in ["198.18.0.0", "198.18.17.147", "198.18.17.148"] {
            passes(&dataplane, source);
        }
        assert_eq!(dataplane.counters().unwrap().of(Reason::Banned).packets, 2);
        assert_eq!(dataplane.samples(10).len(), 1);
    });
}

#[test]
fn another_layout_drops_banned_sources_from_its_first_packet() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let load = |build: Build| build.load(&build.options(host, None)).unwrap();
        let Loaded::Own(mut dataplane) = load(Build::current(64, 1_024)) else {
            unreachable!("the current build has this layout");
        };
        let banned = ["198.18.0.7/32", "198.19.0.0/16", "2001:db8:7::/48"].map(prefix);
        for prefix in banned {
            dataplane.set_ban(prefix, Nanos::NEVER);
        }
        write_all(&mut dataplane, weir_loader::now());
        let before = dataplane.bans().clone();
        drop(dataplane);
        for build in [Build::other(64, 1_024), Build::current(128, 2_048)] {
            let loaded = load(build);
            for prefix in banned {
                assert!(
                    !loaded.passes(&frame(prefix.address(), 53)),
                    "{build:?}: {prefix}"
                );
            }
            assert!(loaded.passes(&frame("198.18.0.8".parse().unwrap(), 53)));
            if let Loaded::Own(dataplane) = loaded {
                assert_eq!(dataplane.bans(), &before);
            }
        }
    });
}
