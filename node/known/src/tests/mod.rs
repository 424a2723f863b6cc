//! Tests of the whole crate through [`KnownSources`], with a real table.

mod bounds;
mod history;
mod limits;
pub(crate) mod meters;
mod raises;
mod saved;
mod seniority;

use core::{
    net::{IpAddr, Ipv4Addr},
    ops::Range,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};
use std::vec::Vec;

use weir_bucket::{KnownLine, KnownPlace, KnownTable, known_hash};
use weir_model::{Cost, LimitId, Nanos};

use crate::{
    Counts, KnownSources, LimitTraffic, PreferringLimit, RestoreError, SourceState, source::Address,
};

const TICK: Duration = Duration::from_millis(100);
/// The longest interval that is measured, which lets hours pass in few ticks.
const LONG_TICK: Duration = Duration::from_secs(5);
const LIMIT: PreferringLimit = PreferringLimit {
    id: LimitId(7),
    seed: 0x5eed,
    cost: Cost::Packets,
};
/// The host's share, in tokens per second.
const SHARE: u64 = 1_000;

/// Returns an address in a /24 of its own, for numbers below 2^24.
fn source(number: u32) -> IpAddr {
    Ipv4Addr::from_bits(number << 8 | 1).into()
}

fn address(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// A daemon and a kernel with one limit.
struct Host {
    known: KnownSources,
    limit: PreferringLimit,
    words: Vec<AtomicU64>,
    traffic: LimitTraffic,
    now: Nanos,
}

impl Host {
    /// Returns a host with room for some thousand sources, after its first tick.
    fn new() -> Self {
        Self::with_capacity(4_096)
    }

    fn with_capacity(capacity: u32) -> Self {
        let mut host = Self::booted(capacity, LIMIT);
        host.tick(TICK);
        host
    }

    /// Returns a host before its first tick.
    fn booted(capacity: u32, limit: PreferringLimit) -> Self {
        let words = KnownLine::lines_for(capacity) as usize * KnownLine::WORDS;
        let mut host = Self {
            known: KnownSources::new(capacity as usize),
            limit,
            words: (0..words).map(|_| AtomicU64::new(0)).collect(),
            traffic: LimitTraffic {
                id: limit.id,
                share: SHARE as f64,
                ..LimitTraffic::default()
            },
            now: Nanos::ZERO + Duration::from_secs(20),
        };
        host.set_limits(&[limit]);
        host
    }

    fn set_limits(&mut self, limits: &[PreferringLimit]) {
        let table = KnownTable::new(&self.words);
        self.known.set_limits(limits, table, self.now);
    }

    /// Ends a tick of this length. It is calm unless the caller has counted refusals.
    fn tick(&mut self, length: Duration) {
        self.now = self.now + length;
        let table = KnownTable::new(&self.words);
        self.known.tick(&[self.traffic], table, self.now);
    }

    /// Lets calm time pass without traffic.
    fn wait(&mut self, time: Duration) {
        let ticks = time.as_secs() / LONG_TICK.as_secs();
        (0..ticks).for_each(|_| self.tick(LONG_TICK));
    }

    /// Admits and samples packets of a source.
    fn admit(&mut self, source: IpAddr, tokens: u64) {
        self.traffic.offered += tokens;
        self.traffic.admitted += tokens;
        self.known.observe(self.limit.id, source, tokens);
    }

    /// Lets each source send this many tokens in each of some calm ticks.
    fn send(&mut self, sources: Range<u32>, tokens: u64, ticks: u32) {
        for _ in 0..ticks {
            for number in sources.clone() {
                self.admit(source(number), tokens);
            }
            self.tick(TICK);
        }
    }

    /// Ends an overloaded tick, with this many protected tokens per second.
    fn flood_for(&mut self, length: Duration, protected_rate: u64) {
        let refused = 1 << 40;
        self.traffic.offered += refused;
        self.traffic.refused += refused;
        self.traffic.protected += protected_rate * length.as_millis() as u64 / 1_000;
        self.tick(length);
    }

    /// Ends some overloaded ticks.
    fn flood(&mut self, ticks: u32, protected_rate: u64) {
        (0..ticks).for_each(|_| self.flood_for(TICK, protected_rate));
    }

    /// Reports sources, and floods for a second.
    fn report(&mut self, sources: impl IntoIterator<Item = IpAddr>) {
        for source in sources {
            self.known.report(self.limit.id, source);
        }
        self.flood(10, 0);
    }

    /// Returns how many of these simultaneous packets the kernel protects.
    fn protected(&self, source: IpAddr, packets: usize) -> usize {
        let Address { is_v6, bits } = Address::of(source);
        let table = KnownTable::new(&self.words);
        let hash = known_hash(self.limit.seed, is_v6, bits);
        let KnownPlace { line, tag } = KnownPlace::of(hash, table.line_mask());
        let fits = |_: &usize| table.line(line).charge(tag, 1, 0, self.now.0);
        (0..packets).filter(fits).count()
    }

    fn state(&self, source: IpAddr) -> Option<SourceState> {
        self.known.state_of(self.limit.id, source, self.now)
    }

    /// Returns the tokens per second that are protected now.
    fn allowance(&self, source: IpAddr) -> f64 {
        let in_force = self.state(source).filter(|state| !state.is_suspended);
        in_force.map_or(0.0, |state| state.allowance)
    }

    fn counts(&self) -> Counts {
        self.known.counts(self.limit.id)
    }

    fn is_under_pressure(&self) -> bool {
        self.known.is_under_pressure(self.limit.id)
    }

    fn used_words(&self) -> usize {
        let words = self.words.iter();
        words
            .filter(|word| word.load(Ordering::Relaxed) != 0)
            .count()
    }

    fn save(&mut self) -> Vec<u8> {
        self.known.begin_save();
        let parts = core::iter::from_fn(|| self.known.save_step());
        parts.flatten().collect()
    }

    fn restore(&mut self, bytes: &[u8]) -> Result<usize, RestoreError> {
        let table = KnownTable::new(&self.words);
        self.known.restore(bytes, table, self.now)
    }

    fn check(&self) {
        self.known.check_invariants(KnownTable::new(&self.words));
    }

    /// Performs one random call with one of this many sources.
    fn act(&mut self, rng: &mut fastrand::Rng, sources: u32) {
        let number = rng.u32(..sources);
        let any = match number % 3 {
            0 => IpAddr::from([
                0x2001,
                0xdb8,
                (number % 5) as u16,
                number as u16,
                0,
                0,
                0,
                1,
            ]),
            _ => source(number),
        };
        match rng.u32(..200) {
            0..100 => self.admit(any, 1 << rng.u32(..8)),
            100..140 => self.known.report(self.limit.id, any),
            140..170 => self.tick(TICK),
            170..185 => self.tick(LONG_TICK),
            185..197 => self.flood(rng.u32(..4), rng.u64(..3 * SHARE)),
            197 => self.traffic.share = [0.0, 10.0, 1e3, 1e15, f64::NAN][rng.usize(..5)],
            198 => self.admit(any, 1 << 50),
            _ => self.tick(Duration::from_secs(rng.u64(..10_000))),
        }
    }
}
