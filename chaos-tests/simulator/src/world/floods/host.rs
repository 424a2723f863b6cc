//! A host whose limit prefers known sources: the kernel's decision about a packet, and the daemon's tick.

use std::{net::IpAddr, sync::atomic::AtomicU64};

use weir_bucket::{KnownLine, KnownPlace, KnownTable, SharedMemory, known_hash, may_report};
use weir_known::{KnownSources, LimitTraffic, PreferringLimit};
use weir_model::{Cost, LimitId, Nanos};

use crate::{kernel::Kernel, mutation::Defect, rng::Rng};

/// Number of samples that a daemon aims at in a tick.
const TARGET_SAMPLES: u64 = 1_000;
/// Ticks between two saves of the history.
const SAVE_TICKS: u64 = 600;

/// The decision about a packet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Verdict {
    pub(super) is_admitted: bool,
    /// True if it needed the headroom, and was within its allowance.
    pub(super) is_protected: bool,
    /// False if the host had only its floor.
    pub(super) is_leased: bool,
}

/// The state of known sources in a host's kernel, in its daemon and on its disk.
#[derive(Debug)]
pub(super) struct PreferringHost {
    limit: PreferringLimit,
    capacity: u32,
    broken: Option<Defect>,
    words: Vec<AtomicU64>,
    report_bucket: u64,
    counters: LimitTraffic,
    /// One packet in this many is a sample. It is a power of two.
    one_in: u64,
    /// Offered packets until the last tick.
    offered_before: u64,
    rng: Rng,
    /// The history of the last daemon. What it receives after its end is lost with it.
    known: KnownSources,
    ticks: u64,
    saving: Vec<u8>,
    saved: Option<Vec<u8>>,
}

impl PreferringHost {
    pub(super) fn new(id: LimitId, capacity: u32, broken: Option<Defect>, rng: &mut Rng) -> Self {
        let words = KnownLine::lines_for(capacity) as usize * KnownLine::WORDS;
        Self {
            limit: PreferringLimit {
                id,
                seed: rng.below(u64::MAX),
                cost: Cost::Packets,
            },
            capacity,
            broken,
            words: (0..words).map(|_| AtomicU64::new(0)).collect(),
            report_bucket: 0,
            counters: LimitTraffic {
                id,
                ..LimitTraffic::default()
            },
            one_in: 1,
            offered_before: 0,
            rng: Rng::new(rng.below(u64::MAX)),
            known: KnownSources::new(capacity as usize),
            ticks: 0,
            saving: Vec::new(),
            saved: None,
        }
    }

    /// Keeps only the saved history. The next boot has another seed.
    pub(super) fn lose_power(&mut self, rng: &mut Rng) {
        *self = Self {
            saved: self.saved.take(),
            ..Self::new(self.limit.id, self.capacity, self.broken, rng)
        };
    }

    pub(super) fn start_daemon(&mut self, now: Nanos) {
        let table = KnownTable::new(&self.words);
        self.known = KnownSources::new(self.capacity as usize);
        if let Some(Defect::Known(mutation)) = self.broken {
            self.known.break_rule(mutation);
        }
        self.known.set_limits(&[self.limit], table, now);
        if let Some(saved) = &self.saved {
            let restored = self.known.restore(saved, table, now);
            restored.expect("the disk keeps a complete save");
        }
        self.ticks = 0;
        self.saving.clear();
    }

    /// Performs a tick, and returns the history.
    pub(super) fn tick(&mut self, share: f64, now: Nanos) -> &KnownSources {
        self.counters.share = share;
        let table = KnownTable::new(&self.words);
        self.known.tick(&[self.counters], table, now);

        let offered = self.counters.offered - self.offered_before;
        self.offered_before = self.counters.offered;
        let wanted = offered.div_ceil(TARGET_SAMPLES).next_power_of_two();
        self.one_in = wanted.max(self.one_in / 2);

        self.ticks += 1;
        if self.ticks.is_multiple_of(SAVE_TICKS) {
            self.known.begin_save();
        }
        match self.known.save_step() {
            Some(part) => self.saving.extend(part),
            None if self.saving.is_empty() => {}
            None => self.saved = Some(std::mem::take(&mut self.saving)),
        }
        &self.known
    }

    /// Decides about a packet, counts it, and may sample it.
    pub(super) fn decide(&mut self, kernel: &mut Kernel, source: IpAddr, now: Nanos) -> Verdict {
        let id = self.limit.id;
        let leaves_headroom = kernel.admit_packet(id, false, now);
        let is_protected = !leaves_headroom && self.charge_allowance(source, now);
        let is_admitted = leaves_headroom || is_protected && kernel.admit_packet(id, true, now);
        self.counters.offered += 1;
        self.counters.admitted += u64::from(is_admitted);
        self.counters.refused += u64::from(!is_admitted);
        self.counters.protected += u64::from(is_protected);
        if is_admitted && self.rng.one_in(self.one_in) {
            self.known.observe(id, source, self.one_in);
        }
        Verdict {
            is_admitted,
            is_protected,
            is_leased: kernel
                .grant(id)
                .is_some_and(|grant| grant.effective(now) != grant.floor),
        }
    }

    /// Returns true if a packet fits its source's allowance. Otherwise the source may become a candidate.
    fn charge_allowance(&mut self, source: IpAddr, now: Nanos) -> bool {
        let bits = match source {
            IpAddr::V4(address) => u64::from(address.to_bits()),
            IpAddr::V6(address) => (address.to_bits() >> 64) as u64,
        };
        let table = KnownTable::new(&self.words);
        let hash = known_hash(self.limit.seed, source.is_ipv6(), bits);
        let place = KnownPlace::of(hash, table.line_mask());
        let line = table.line(place.line);
        if line.charge(place.tag, 1, 0, now.0) {
            return true;
        }
        if line.note_candidate(place.tag, now.0)
            // SAFETY: the word is mutably borrowed.
            && unsafe { may_report::<SharedMemory>(&raw mut self.report_bucket, now.0) }
        {
            self.known.report(self.limit.id, source);
        }
        false
    }
}
