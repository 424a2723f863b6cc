//! A forger against the real history of known sources.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    ops::Range,
    sync::atomic::AtomicU64,
};

use weir_bucket::KnownTable;
use weir_known::{LimitTraffic, PreferringLimit};

use super::*;
use crate::daemon::observation::prefix_of;

/// The rate of each key, in packets per second.
const KEY_RATE: u32 = 2;
/// Number of words of the table, in which no line fills up.
const WORDS: usize = 1 << 17;

/// A host with a keyed limit beside one that prefers known sources. Its ticks last a second.
struct Host {
    policy: Policy,
    detector: ExcessDetector,
    known: KnownSources,
    words: Vec<AtomicU64>,
    traffic: LimitTraffic,
    now: Nanos,
    banned: BTreeSet<Prefix>,
    spared: BTreeSet<Prefix>,
}

/// Returns an address of the client with this number. Odd ones have IPv6, and each has a /20 or a /48 to itself.
fn address(client: u16, neighbour: u8) -> IpAddr {
    if client.is_multiple_of(2) {
        Ipv4Addr::from(0xf000_0000 | u32::from(client) << 12 | u32::from(neighbour)).into()
    } else {
        Ipv6Addr::new(0x2001, 0xdb8, client, neighbour.into(), 0, 0, 0, 1).into()
    }
}

impl Host {
    fn new((v4, v6): (u8, u8)) -> Self {
        let text = format!(
            "version = 2\n[[limit]]\nname = \"clients\"\nper = {{ source_v4 = {v4}, source_v6 = {v6} }}\n\
             rate = \"{KEY_RATE} packets/s\"\nban_for = \"5min\"\n\
             [[limit]]\nname = \"dns\"\nrate = \"100k packets/s\"\nprefer = \"known\"\n"
        );
        let policy = weir_language::parse(&text).unwrap();
        let id = LimitId::of("dns");
        let cost = policy.limit(id).unwrap().cost;
        let words = Vec::from_iter((0..WORDS).map(|_| AtomicU64::new(0)));
        let mut known = KnownSources::new(WORDS / 2);
        let limit = PreferringLimit { id, seed: 1, cost };
        known.set_limits(&[limit], KnownTable::new(&words), Nanos::ZERO);
        let traffic = LimitTraffic {
            id,
            share: 100_000.0,
            ..LimitTraffic::default()
        };
        let mut host = Self {
            policy,
            detector: ExcessDetector::default(),
            known,
            words,
            traffic,
            now: Nanos::ZERO,
            banned: BTreeSet::new(),
            spared: BTreeSet::new(),
        };
        // The history learns nothing in its first tick.
        host.send(0..0, 0, 0, 1);
        host
    }

    fn keys(&self, clients: Range<u16>) -> BTreeSet<Prefix> {
        let limit = self.policy.limit(LimitId::of("clients")).unwrap();
        let keys = clients.map(|client| prefix_of(limit, address(client, 0)));
        keys.collect()
    }

    /// Lets one address of each client send `rate` packets a second. The history sees those within the keyed limit.
    fn send(&mut self, clients: Range<u16>, neighbour: u8, rate: u32, seconds: u32) {
        let limit = self.policy.limit(LimitId::of("clients")).unwrap();
        for _ in 0..seconds {
            self.now = self.now + WINDOW;
            for source in clients.clone().map(|client| address(client, neighbour)) {
                let packet = SampledPacket {
                    at: self.now,
                    key: prefix_of(limit, source),
                    tokens: 1,
                    weight: 1,
                };
                (0..rate).for_each(|_| self.detector.observe(packet, limit));
                let admitted = u64::from(rate.min(KEY_RATE));
                self.known.observe(self.traffic.id, source, admitted);
                self.traffic.offered += u64::from(rate);
                self.traffic.admitted += admitted;
            }
            let table = KnownTable::new(&self.words);
            self.known.tick(&[self.traffic], table, self.now);
            let excesses = self.detector.poll(&self.policy, &self.known, self.now);
            for excess in excesses.unwrap() {
                match excess.action {
                    Action::Ban(_) => self.banned.insert(excess.key),
                    _ => self.spared.insert(excess.key),
                };
            }
        }
    }
}

#[test]
fn no_forged_known_source_is_banned() {
    // With wider keys the forger uses the address of a neighbour.
    for (lengths, neighbour) in [((32, 64), 0), ((24, 56), 9), ((20, 48), 9)] {
        let mut host = Host::new(lengths);
        host.send(0..100, 0, 1, 10);
        // The next ten clients are ten seconds too young, and the last ten are strangers.
        host.send(0..110, 0, 1, 590);
        host.send(0..120, neighbour, 5 * KEY_RATE, 30);
        assert_eq!(host.spared, host.keys(0..100), "{lengths:?}");
        assert_eq!(host.banned, host.keys(100..120), "{lengths:?}");
    }
}

#[test]
fn a_source_does_not_become_known_by_a_long_excess() {
    let mut host = Host::new((32, 64));
    host.send(0..2, 0, 5 * KEY_RATE, 700);
    assert_eq!(host.banned, host.keys(0..2));
    assert_eq!(host.spared, BTreeSet::new());
}

#[test]
fn wide_keys_wait_for_their_lookup() {
    let mut host = Host::new((20, 48));
    host.send(1_000..9_000, 0, 1, 2);
    host.send(0..300, 0, 5 * KEY_RATE, 11);
    let work = host.known.work_of_known_for(*host.banned.first().unwrap());
    assert!(work > 7_000, "{work}");
    assert_eq!(host.banned.len(), MAX_LOOKUP_WORK.div_ceil(work));
    host.send(0..300, 0, 5 * KEY_RATE, 2);
    assert_eq!(host.banned, host.keys(0..300));
}
