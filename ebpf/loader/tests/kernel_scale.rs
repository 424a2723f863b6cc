//! The largest policy: 65,536 limits for 100,000 services.

use std::{collections::BTreeMap, net::Ipv4Addr, process::Command, time::Instant};

use weir_abi::maps;
use weir_loader::Sizes;
use weir_model::{
    Limit, LimitId, PolicyVersion,
    policy::{MAX_LIMITS, Promise},
    prefix::Prefix,
};

use crate::kernel_support::{TestHost, amount, frames, limit, policy};

/// Number of destinations with their own limits.
const SERVICES: u32 = 100_000;
/// Maximum memory for all maps in bytes.
const MOST_BYTES: u64 = 256 << 20;
const BURST: u64 = 2;

fn address(number: u32) -> Ipv4Addr {
    // Within 10.0.0.0/8, with gaps.
    Ipv4Addr::from(0x0a00_0000 + number * 7)
}

/// Returns limits that each apply to one or two of the services.
fn largest() -> Vec<Limit> {
    let limits = MAX_LIMITS as u32;
    let mut largest: Vec<Limit> = (0..limits)
        .map(|number| {
            let mut limit = limit(&format!("limit-{number}"));
            limit.promise = Promise::Local;
            limit.budget = amount(1, BURST);
            limit
        })
        .collect();
    for service in 0..SERVICES {
        let to = Prefix::containing(address(service).into(), 32).unwrap();
        largest[(service % limits) as usize].matches.to.push(to);
    }
    largest
}

fn frame(service: u32) -> Vec<u8> {
    frames::udp(
        "198.18.0.1".parse().unwrap(),
        address(service).into(),
        (4_000, 53),
        60,
    )
}

#[test]
fn the_largest_policy_can_be_enforced() {
    TestHost::run(|host| {
        let mut options = host.options(&[]);
        options.clock = weir_loader::Clock::Test;
        options.sizes = Sizes {
            limit_slots: maps::MAX_SLOTS as u32,
            ..Sizes::default()
        };
        let largest = policy(largest());
        let begin = Instant::now();
        let mut dataplane = host.load(&options).unwrap();
        let loaded = begin.elapsed();
        // More than the second that fills a burst.
        dataplane
            .set_test_clock(weir_model::Nanos(1_000_000_000))
            .unwrap();
        dataplane.activate(&largest, PolicyVersion(1)).unwrap();
        let first = begin.elapsed();
        dataplane
            .set_test_clock(weir_model::Nanos(10_000_000_000))
            .unwrap();
        for service in [0, 1, 65_535, 65_536, 77_777, SERVICES - 1] {
            let passed = (0..5)
                .filter(|_| dataplane.run_frame(&frame(service)).unwrap())
                .count();
            // Two services with one limit share its bucket.
            let expected = if service == 65_536 { 0 } else { BURST as usize };
            assert_eq!(passed, expected, "service {service}");
        }
        // The next address has no limits.
        assert!(dataplane.run_frame(&frame(SERVICES)).unwrap());

        // The next policy replaces this one while it is active, and keeps the buckets.
        let begin = Instant::now();
        dataplane.activate(&largest, PolicyVersion(2)).unwrap();
        let again = begin.elapsed();
        assert!(!dataplane.run_frame(&frame(77_777)).unwrap());

        let bytes = pinned_bytes(&options.bpffs.join("weir/test"));
        println!(
            "loaded in {loaded:?}, enforced after {first:?}, replaced in {again:?}; {} MiB",
            bytes >> 20
        );
        assert!(bytes <= MOST_BYTES, "{bytes} bytes");
    });
}

/// Counters of neighbouring slots are read together. When most limits have left the policy, the remaining ones
/// are no longer neighbours.
#[test]
fn counters_are_read_from_any_slots() {
    const LIMITS: u32 = 300;
    TestHost::run(|host| {
        let mut dataplane = host.load_detached();
        let named = |number: u32| {
            let mut limit = limit(&format!("limit-{number}"));
            limit.promise = Promise::Local;
            limit.budget = amount(1, 1_000);
            let to = Prefix::containing(address(number).into(), 32).unwrap();
            limit.matches.to.push(to);
            limit
        };
        let activate = |dataplane: &mut weir_loader::Dataplane, step: u32, version| {
            let limits = (0..LIMITS).filter(|number| number % step == 0).map(named);
            dataplane
                .activate(&policy(limits), PolicyVersion(version))
                .unwrap();
        };
        activate(&mut dataplane, 1, 1);
        for number in 0..LIMITS {
            for _ in 0..number % 7 {
                dataplane.run_frame(&frame(number)).unwrap();
            }
        }
        // Neighbours, neighbours with gaps, and slots that are too far apart.
        for (step, version) in [(1, 2), (3, 3), (8, 4), (9, 5), (100, 6)] {
            activate(&mut dataplane, step, version);
            let expected: BTreeMap<LimitId, u64> = (0..LIMITS)
                .filter(|number| number % step == 0)
                .map(|number| (named(number).id, u64::from(number % 7)))
                .collect();
            let counted = dataplane.counters().unwrap().limits.into_iter();
            let counted = counted.map(|count| (count.limit, count.offered_tokens()));
            assert_eq!(counted.collect::<BTreeMap<_, _>>(), expected);
            // In any order, with duplicates and unknown limits.
            let asked: Vec<u32> = (0..2 * LIMITS)
                .map(|index| index * 77 % (LIMITS + 9))
                .collect();
            let ids: Vec<LimitId> = asked.iter().map(|number| named(*number).id).collect();
            let counted = dataplane.count_all(&ids).unwrap();
            assert_eq!(counted.len(), ids.len());
            for (id, counted) in ids.iter().zip(counted) {
                let counted = counted.map(|count| (count.limit, count.offered_tokens()));
                let expected = expected.get(id).map(|packets| (*id, *packets));
                assert_eq!(counted, expected);
            }
        }
    });
}

/// Returns the memory of the maps that are pinned below a directory, in bytes.
fn pinned_bytes(directory: &std::path::Path) -> u64 {
    let mut sum = 0;
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sum += pinned_bytes(&path);
            continue;
        }
        // These maps belong to the programs, and have the same size with any policy.
        if ["/management-", "/interfaces-"]
            .iter()
            .any(|start| path.to_string_lossy().contains(start))
        {
            continue;
        }
        let output = Command::new("bpftool")
            .args(["--json", "map", "show", "pinned", path.to_str().unwrap()])
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let bytes = text
            .split_once("\"bytes_memlock\":")
            .and_then(|(_, rest)| rest.split(|c: char| !c.is_ascii_digit()).next());
        sum += bytes
            .and_then(|bytes| bytes.parse::<u64>().ok())
            .unwrap_or(0);
    }
    sum
}
