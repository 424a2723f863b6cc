//! Known sources in the kernel: the daemon's writes, and the reports of candidates.

use std::net::{IpAddr, Ipv4Addr};

use weir_bucket::{Allowance, KnownEntry, KnownPlace, known_hash};
use weir_loader::{Clock, Dataplane, LoadOptions, Sizes};
use weir_model::{Limit, LimitId, Nanos, PolicyVersion, policy::Promise};

use crate::kernel_support::{TestHost, amount, frames, limit, policy};

const START: Nanos = Nanos(5_000_000_000);
const LATER: Nanos = Nanos(9_000_000_000);

/// Returns a local limit with a burst of 100 packets, of which 50 are the headroom.
fn dns() -> Limit {
    let mut limit = limit("dns");
    limit.promise = Promise::Local;
    limit.prefers_known = true;
    limit.budget = amount(100, 100);
    limit.floor = limit.budget;
    limit
}

fn passed(dataplane: &Dataplane, source: IpAddr, packets: u32) -> usize {
    let destination = match source {
        IpAddr::V4(_) => "198.18.0.2",
        IpAddr::V6(_) => "2001:db8::2",
    };
    let frame = frames::udp(source, destination.parse().unwrap(), (4_000, 53), 60);
    let passes = |_: &u32| dataplane.run_frame(&frame).unwrap();
    (0..packets).filter(passes).count()
}

fn flood(dataplane: &Dataplane) -> usize {
    let sources = (0..200).map(|number| Ipv4Addr::from_bits(0x0a00_0000 + number));
    sources.map(|one| passed(dataplane, one.into(), 1)).sum()
}

/// Gives a source an allowance with a burst of 16 packets.
fn allow(dataplane: &Dataplane, source: IpAddr) {
    let bits = match source {
        IpAddr::V4(address) => u64::from(address.to_bits()),
        IpAddr::V6(address) => (address.to_bits() >> 64) as u64,
    };
    let seed = dataplane.known_seed(LimitId::of("dns"));
    let table = dataplane.known_table();
    let place = KnownPlace::of(known_hash(seed, source.is_ipv6(), bits), table.line_mask());
    let entry = KnownEntry::full(place.tag, Allowance::at_least(1.0), START.0);
    let line = table.line(place.line);
    let free = (0..).find(|index| line.entry(*index).is_none());
    line.set(free.unwrap(), entry);
}

/// Activates the limit, and lets its bucket fill.
fn activate(dataplane: &mut Dataplane) {
    dataplane.set_test_clock(START).unwrap();
    let policy = policy([dns()]);
    dataplane.activate(&policy, PolicyVersion(1)).unwrap();
    dataplane.set_test_clock(LATER).unwrap();
}

#[test]
fn reported_sources_can_be_protected() {
    TestHost::run(|host| {
        let mut dataplane = host.load_detached();
        activate(&mut dataplane);
        assert_eq!(flood(&dataplane), 50);
        let id = LimitId::of("dns");
        for (source, reported, now) in [
            ("198.51.100.7", "198.51.100.7", Nanos(2 * LATER.0)),
            ("2001:db8:1:2::7", "2001:db8:1:2::", Nanos(3 * LATER.0)),
        ] {
            let source = source.parse().unwrap();
            // By then the earlier candidates have released their words, and the bucket is full.
            dataplane.set_test_clock(now).unwrap();
            assert_eq!(passed(&dataplane, source, 60), 50);
            assert_eq!(dataplane.candidates(10), [(id, reported.parse().unwrap())]);
            allow(&dataplane, reported.parse().unwrap());
            assert_eq!(passed(&dataplane, source, 16), 16);
        }
        let counters = dataplane.count(id).unwrap().unwrap().counters;
        assert_eq!(counters.protected_packets, 32);
        assert_eq!(counters.protected_dropped, 0);
    });
}

#[test]
fn the_table_outlives_the_daemon_in_any_size() {
    TestHost::run(|host| {
        let client = "198.51.100.7".parse().unwrap();
        let options = LoadOptions {
            clock: Clock::Test,
            sizes: Sizes {
                known_lines: 256,
                ..Sizes::default()
            },
            ..host.options(&[])
        };
        let mut dataplane = host.load(&options).unwrap();
        assert_eq!(dataplane.known_capacity(), 1_024);
        activate(&mut dataplane);
        allow(&dataplane, client);
        drop(dataplane);

        let mut dataplane = host.load(&options).unwrap();
        dataplane.set_test_clock(LATER).unwrap();
        assert_eq!(flood(&dataplane), 50);
        assert_eq!(passed(&dataplane, client, 30), 16);
    });
}
