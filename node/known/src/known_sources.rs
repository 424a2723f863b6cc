//! The entry point: all known sources of a host, and the work of a tick.

use alloc::{collections::BTreeMap, vec::Vec};
use core::{net::IpAddr, time::Duration};

use weir_bucket::{Allowance, KnownTable};
use weir_model::{LimitId, Nanos, prefix::Prefix};

use crate::{
    arena::Id,
    history::{self, Sample, Sightings},
    limit::{Counts, Limit, PreferringLimit},
    pressure::LimitTraffic,
    raises,
    rules::{Mutation, Rules},
    saved::{self, RestoreError, Save},
    seniority::{self, MAX_CHANGES},
    source::{Address, Source, SourceState},
    store::{Fill, Kernel, Store},
};

/// Maximum number of samples between two ticks. Further ones are ignored.
pub const MAX_SAMPLES: usize = 8_192;
/// Maximum number of reports between two ticks. Further ones are ignored.
pub const MAX_REPORTS: usize = 4_096;

/// Number of ticks in which the sweep visits all sources, unless that exceeds [`MAX_SWEPT`].
const SWEEP_TICKS: usize = 50;
/// Maximum number of sources that the sweep visits in a tick.
const MAX_SWEPT: usize = 4_096;
/// Maximum number of sources of removed limits that a tick removes.
const MAX_REMOVED: usize = 4_096;
/// Maximum number of lines in which a tick clears the words of an earlier daemon.
const MAX_CLEARED_LINES: usize = 4_096;
/// The sweep renews a word whose time is this far away, long before that time wraps and looks like a debt.
const RENEWED_AFTER_NS: u64 = 1_800_000_000_000;
/// A prefix with at most 2^8 sources is looked up source by source.
const MAX_ENUMERATED_BITS: u32 = 8;

/// The known sources of all limits of a host.
///
/// All calls take the same table. One of another size starts an empty history.
#[derive(Debug)]
pub struct KnownSources {
    capacity: usize,
    store: Store,
    sightings: Option<Sightings>,
    /// The limits of the policy.
    active: BTreeMap<LimitId, Id>,
    /// Removed limits that still have sources. There are fewer of them than sources.
    removed: Vec<Id>,
    samples: Vec<Sample>,
    reports: Vec<(Id, Address)>,
    /// The position of the source that the sweep visits next.
    swept: usize,
    /// Number of lines that hold no word of an earlier daemon any more.
    cleared_lines: usize,
    save: Option<Save>,
    /// Time of the last call that had one.
    now: Nanos,
}

impl KnownSources {
    /// Returns an empty history for at most `capacity` sources of all limits together. It takes no memory until
    /// it gets a table.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self {
            capacity,
            store: Store::new(0, 0, Rules::default()),
            sightings: None,
            active: BTreeMap::new(),
            removed: Vec::new(),
            samples: Vec::new(),
            reports: Vec::new(),
            swept: 0,
            cleared_lines: 0,
            save: None,
            now: Nanos::ZERO,
        }
    }

    /// Breaks a rule, to test the checks.
    #[cfg(feature = "mutations")]
    pub const fn break_rule(&mut self, mutation: Mutation) {
        self.store.rules = Rules(Some(mutation));
    }

    /// Sets the limits that prefer known sources. A limit with another seed or cost starts anew. The following
    /// ticks remove the sources of removed limits, and clear their words.
    pub fn set_limits(&mut self, limits: &[PreferringLimit], table: KnownTable, now: Nanos) {
        self.adopt(table, now);
        let wanted: BTreeMap<_, _> = limits.iter().map(|limit| (limit.id, *limit)).collect();
        let before = self.removed.len();
        self.active.retain(|id, limit| {
            let stays = wanted.get(id) == Some(&self.store.limits[*limit].definition);
            if !stays {
                self.removed.push(*limit);
            }
            stays
        });
        if self.removed.len() > before {
            self.samples.clear();
            self.reports.clear();
            self.forget_empty_limits();
        }
        for (id, definition) in wanted {
            let insert = || self.store.limits.insert(Limit::new(definition));
            self.active.entry(id).or_insert_with(insert);
        }
    }

    /// Makes the index fit a table.
    fn adopt<'a>(&mut self, table: KnownTable<'a>, now: Nanos) -> Kernel<'a> {
        let lines = table.line_mask() as usize + 1;
        if self.store.lines() != lines {
            let mut store = Store::new(self.capacity, lines, self.store.rules);
            let mut active = core::mem::take(&mut self.active);
            for limit in active.values_mut() {
                let definition = self.store.limits[*limit].definition;
                *limit = store.limits.insert(Limit::new(definition));
            }
            *self = Self {
                sightings: Some(Sightings::new(store.capacity())),
                store,
                active,
                ..Self::new(self.capacity)
            };
        }
        self.now = now;
        Kernel { table, now }
    }

    /// Notes a sample of an admitted packet for the next tick. `tokens` is its cost times the sample's weight.
    pub fn observe(&mut self, limit: LimitId, source: IpAddr, tokens: u64) {
        if self.samples.len() < MAX_SAMPLES
            && let Some(&limit) = self.active.get(&limit)
        {
            self.samples.push(Sample {
                limit,
                address: Address::of(source),
                tokens: tokens as f32,
            });
        }
    }

    /// Notes the kernel's report of a candidate for the next tick.
    pub fn report(&mut self, limit: LimitId, source: IpAddr) {
        if self.reports.len() < MAX_REPORTS
            && let Some(&limit) = self.active.get(&limit)
        {
            self.reports.push((limit, Address::of(source)));
        }
    }

    /// Processes the samples and reports since the last tick, and writes the table. Samples count only if the
    /// counters show that their limit was calm.
    pub fn tick(&mut self, traffic: &[LimitTraffic], table: KnownTable, now: Nanos) {
        let kernel = self.adopt(table, now);
        self.measure(traffic, kernel);
        if let Some(sightings) = &mut self.sightings {
            for sample in self.samples.drain(..) {
                if self.store.limits[sample.limit].is_learning {
                    history::learn(&mut self.store, sightings, sample, kernel);
                }
            }
        }
        for (limit, address) in self.reports.drain(..) {
            raises::raise(&mut self.store, limit, address, kernel);
        }
        self.sweep(kernel);
        self.drain_removed_limits(table);
        let end = (self.cleared_lines + MAX_CLEARED_LINES).min(self.store.lines());
        (self.cleared_lines..end).for_each(|line| self.store.clear_unowned(line, table));
        self.cleared_lines = end;
    }

    /// Updates the pressure of each limit, and suspends or restores its entries.
    fn measure(&mut self, traffic: &[LimitTraffic], kernel: Kernel) {
        for id in self.active.values().chain(&self.removed) {
            self.store.limits[*id].is_learning = false;
        }
        let always_learns = self.store.rules.breaks(Mutation::LearnsUnderPressure);
        let mut changes = MAX_CHANGES;
        for traffic in traffic {
            let Some(&id) = self.active.get(&traffic.id) else {
                continue;
            };
            let limit = &mut self.store.limits[id];
            limit.share = traffic.share.max(0.0);
            let Some(interval) = limit.pressure.measure(*traffic, kernel.now) else {
                continue;
            };
            if limit.pressure.is_calm() || always_learns {
                limit.learn(interval);
            }
            seniority::regulate(&mut self.store, id, interval, &mut changes, kernel);
        }
    }

    /// Visits the next sources, and ends what has expired.
    fn sweep(&mut self, kernel: Kernel) {
        let positions = self.store.sources().positions();
        for _ in 0..positions.div_ceil(SWEEP_TICKS).min(MAX_SWEPT) {
            self.swept = (self.swept + 1) % positions;
            let id = Id::at(self.swept);
            if self.store.sources().get(id).is_none() {
                continue;
            }
            let idle_ns = self.store.idle_ns(id, kernel);
            if idle_ns.unsigned_abs() > RENEWED_AFTER_NS {
                self.store.write(id, Fill::Full, kernel);
            }
            raises::expire(&mut self.store, id, idle_ns, kernel);
            if self.store.sources().get(id).is_some() {
                history::age(&mut self.store, id, kernel);
            }
        }
    }

    fn drain_removed_limits(&mut self, table: KnownTable) {
        let mut left = MAX_REMOVED;
        for limit in &self.removed {
            while left > 0
                && let Some(entry) = self.store.limits[*limit].queue.youngest()
            {
                self.store.remove(self.store.entries()[entry].source, table);
                left -= 1;
            }
        }
        self.forget_empty_limits();
    }

    fn forget_empty_limits(&mut self) {
        self.removed.retain(|limit| {
            let is_empty = self.store.limits[*limit].queue.len() == 0;
            if is_empty {
                self.store.limits.remove(*limit);
            }
            !is_empty
        });
    }

    fn limit(&self, limit: LimitId) -> Option<&Limit> {
        self.active.get(&limit).map(|id| &self.store.limits[*id])
    }

    /// Returns the host's average admitted rate while the limit was calm, in tokens per second.
    #[must_use]
    pub fn usual(&self, limit: LimitId) -> u64 {
        let rate = self.limit(limit).map_or(0.0, Limit::usual_rate);
        (rate + 0.5) as u64
    }

    /// Returns true if the limit is overloaded, or was so recently. Its history is frozen then.
    #[must_use]
    pub fn is_under_pressure(&self, limit: LimitId) -> bool {
        self.limit(limit)
            .is_some_and(|limit| !limit.pressure.is_calm())
    }

    /// Returns the number of a limit's sources in each state.
    #[must_use]
    pub fn counts(&self, limit: LimitId) -> Counts {
        self.limit(limit)
            .map_or_else(Counts::default, |limit| limit.counts)
    }

    /// Returns the number of sources that all limits together can have.
    #[must_use]
    pub const fn capacity(&self) -> usize {
        self.capacity
    }

    /// Returns the state of a source; `None` if the limit does not know it.
    #[must_use]
    pub fn state_of(&self, limit: LimitId, source: IpAddr, now: Nanos) -> Option<SourceState> {
        let limit = *self.active.get(&limit)?;
        let id = self.store.find(limit, Address::of(source))?;
        let source = &self.store.sources()[id];
        let oldest = self.store.entries_of(id).last()?;
        Some(SourceState {
            allowance: source.allowance.max(oldest.allowance).rate(),
            age: source.since.age(now),
            is_suspended: source.allowance == Allowance::SUSPENDED,
            is_newcomer: !source.is_established,
        })
    }

    /// Returns the age of the oldest established source of any limit that overlaps a prefix.
    ///
    /// For a prefix that is shorter than /24 or /56 it visits all sources, which takes some milliseconds for
    /// a million. The caller has to bound the number of such calls in a tick.
    #[must_use]
    pub fn known_for(&self, prefix: Prefix, now: Nanos) -> Option<Duration> {
        let (first, free_bits) = Address::range_of(prefix);
        let sources = self.store.sources();
        let age = |source: &Source| source.is_established.then(|| source.since.age(now));
        if free_bits > MAX_ENUMERATED_BITS {
            let within = sources.iter().map(|(_, source)| source).filter(|source| {
                source.address.without_bits(free_bits) == first
                    && !self.removed.contains(&source.limit)
            });
            return within.filter_map(age).max();
        }
        let addresses = (0..1 << free_bits).map(|low| Address {
            bits: first.bits | low,
            ..first
        });
        let found = addresses.flat_map(|address| {
            let limits = self.active.values();
            limits.filter_map(move |limit| self.store.find(*limit, address))
        });
        found.filter_map(|id| age(&sources[id])).max()
    }

    /// Returns the work of [`Self::known_for`] for a prefix, in visits of one source.
    #[must_use]
    pub fn work_of_known_for(&self, prefix: Prefix) -> usize {
        /// A lookup misses the cache, which a scan does not.
        const VISITS_PER_LOOKUP: usize = 16;
        match Address::range_of(prefix) {
            (_, free_bits) if free_bits > MAX_ENUMERATED_BITS => self.store.sources().positions(),
            (_, free_bits) => (VISITS_PER_LOOKUP << free_bits) * self.active.len(),
        }
    }

    /// Begins to save the history, and abandons an unfinished save.
    pub fn begin_save(&mut self) {
        self.save = Some(Save::new(self.active.keys().copied().collect()));
    }

    /// Returns the next part of the saved history, at most 512 KiB; `None` after the last one. All parts together
    /// are the bytes for [`Self::restore`]. Any other call may come between two steps.
    pub fn save_step(&mut self) -> Option<Vec<u8>> {
        let save = self.save.as_mut()?;
        let part = save.step(&mut self.store, &self.active, self.now);
        if save.is_complete() {
            self.save = None;
        }
        Some(part)
    }

    /// Restores a saved history, and returns the number of restored sources. Its work grows with `bytes`.
    ///
    /// Call it after [`Self::set_limits`], and before the first tick. It skips saved limits that are not set, or
    /// have another cost or any source by now, and the youngest sources that do not fit. The clock, the seeds and
    /// the size of the table may have changed. A word that is still right keeps its bucket.
    ///
    /// # Errors
    ///
    /// If the bytes are damaged or of another version. Nothing has changed then.
    pub fn restore(
        &mut self,
        bytes: &[u8],
        table: KnownTable,
        now: Nanos,
    ) -> Result<usize, RestoreError> {
        let kernel = self.adopt(table, now);
        saved::restore(bytes, &mut self.store, &self.active, kernel)
    }

    /// Checks the invariants between sources, queues and the table. It visits all sources and lines.
    ///
    /// # Panics
    ///
    /// If an invariant is broken.
    pub fn check_invariants(&self, table: KnownTable) {
        self.store.check_invariants(table);
        let limits = self.active.len() + self.removed.len();
        assert_eq!(self.store.limits.len(), limits);
    }
}
