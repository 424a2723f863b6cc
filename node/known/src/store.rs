//! All known sources of a host, their entries, and their words in the kernel's table.

use alloc::{vec, vec::Vec};
use core::time::Duration;

use weir_bucket::{Allowance, KnownEntry, KnownLine, KnownPlace, KnownTable};
use weir_model::Nanos;

use crate::{
    arena::{Arena, Id},
    average::Average,
    limit::{Counts, Limit},
    queue::{Entry, Kind},
    rooms::Rooms,
    rules::{Mutation, Rules},
    source::{Address, Since, Source},
};

/// Calm time without a sample after which a source gives way to another one, if there is no other room.
const REPLACEABLE_AFTER: Duration = Duration::from_secs(3_600);
/// The history leaves one part in this many of the capacity to newcomers.
const CAPACITY_PER_NEWCOMER: usize = 64;
/// Largest capacity, so that entries have numbers of 32 bits.
const MAX_CAPACITY: usize = 1 << 30;
/// A host keeps as many raises as its capacity of sources, but at least this many. Further ones are refused.
const MIN_RAISES: usize = 1_024;

/// The kernel's table at the time of a tick.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kernel<'a> {
    pub(crate) table: KnownTable<'a>,
    pub(crate) now: Nanos,
}

/// The content of a source's bucket when its allowance changes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fill {
    Full,
    Packets(u8),
    /// A part of one packet that differs between sources, so that their next packets do not come together.
    Empty,
}

/// The tag and the number of the source that owns each word of a line; 0 for a word without an owner.
type Owners = [u64; KnownLine::SOURCES];

/// The sources of all limits.
///
/// Invariants between two calls of the crate:
/// - Each source owns one word, which has its tag and its allowance. No two owners in a line have one tag.
/// - Each source has entries in its limit's queue. Their allowances grow with the order of the queue, and
///   temporary ones follow learned ones.
/// - There are at most `capacity` sources.
#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) limits: Arena<Limit>,
    pub(crate) rules: Rules,
    capacity: usize,
    sources: Arena<Source>,
    entries: Arena<Entry>,
    /// An index with the layout of the table, so it never grows.
    owners: Vec<Owners>,
    rooms: Rooms,
}

impl Store {
    /// Returns an empty store for a table with this many lines.
    pub(crate) fn new(capacity: usize, lines: usize, rules: Rules) -> Self {
        let capacity = capacity.min(lines * KnownLine::SOURCES).min(MAX_CAPACITY);
        Self {
            limits: Arena::with_capacity(0),
            rules,
            capacity,
            sources: Arena::with_capacity(capacity),
            entries: Arena::with_capacity(capacity + capacity.max(MIN_RAISES)),
            owners: vec![[0; KnownLine::SOURCES]; lines],
            rooms: Rooms::default(),
        }
    }

    pub(crate) const fn capacity(&self) -> usize {
        self.capacity
    }

    pub(crate) const fn lines(&self) -> usize {
        self.owners.len()
    }

    pub(crate) const fn sources(&self) -> &Arena<Source> {
        &self.sources
    }

    pub(crate) const fn entries(&self) -> &Arena<Entry> {
        &self.entries
    }

    pub(crate) const fn rooms(&self) -> &Rooms {
        &self.rooms
    }

    fn place_of(&self, limit: Id, address: Address) -> KnownPlace {
        let hash = address.hash(self.limits[limit].definition.seed);
        KnownPlace::of(hash, self.lines() as u32 - 1)
    }

    /// Returns the source whose word has this tag.
    fn owner_of(&self, place: KnownPlace) -> Option<Id> {
        let mut owners = self.owners[place.line as usize].iter();
        let owner = owners.find(|owner| (*owner >> 32) as u32 == place.tag)?;
        Id::from_bits(*owner as u32)
    }

    pub(crate) fn find(&self, limit: Id, address: Address) -> Option<Id> {
        let id = self.owner_of(self.place_of(limit, address))?;
        let source = &self.sources[id];
        (source.limit == limit && source.address == address).then_some(id)
    }

    /// Adds a source, which needs an [entry](Self::push) next. Returns `None` if there is no room, or if another
    /// source in its line has the same tag. The kernel then charges both to the allowance of the earlier one.
    pub(crate) fn insert(&mut self, source: Source, table: KnownTable) -> Option<Id> {
        let place = self.place_of(source.limit, source.address);
        if self.owner_of(place).is_some() {
            return None;
        }
        let reserved = self.capacity / CAPACITY_PER_NEWCOMER * usize::from(source.is_established);
        let has_room = self.sources.len() + reserved < self.capacity;
        if !has_room || !self.owners[place.line as usize].contains(&0) {
            let silent = self.most_silent(place.line)?;
            self.remove(silent, table);
        }
        let word = self.claim_word(place, table)?;
        let source = Source {
            word: word as u8,
            ..source
        };
        *self.limits[source.limit].counts.of(&source) += 1;
        let id = self.sources.insert(source);
        self.owners[place.line as usize][word] = u64::from(place.tag) << 32 | u64::from(id.bits());
        Some(id)
    }

    /// Returns a word without an owner. A word that an earlier daemon wrote for this source is the best one, since
    /// it has the source's bucket, and the kernel would find it first. Those of other sources stay if possible.
    fn claim_word(&self, place: KnownPlace, table: KnownTable) -> Option<usize> {
        let owners = &self.owners[place.line as usize];
        let line = table.line(place.line);
        let unowned = (0..KnownLine::SOURCES).filter(|word| owners[*word] == 0);
        unowned.min_by_key(|word| match line.entry(*word) {
            Some(entry) if entry.tag() == place.tag => 0,
            None => 1,
            Some(_) => 2,
        })
    }

    /// Returns the established source of a line that may be replaced first.
    fn most_silent(&self, line: u32) -> Option<Id> {
        let owners = self.owners[line as usize].iter();
        let ids = owners.filter_map(|owner| Id::from_bits(*owner as u32));
        let silences = ids.filter_map(|id| {
            let source = &self.sources[id];
            let now = self.limits[source.limit].calm_time();
            let silence = now.since(source.average.last);
            (source.is_established && silence >= REPLACEABLE_AFTER).then_some((silence, id))
        });
        silences.max().map(|(_, id)| id)
    }

    /// Removes a source with its entries and its word.
    pub(crate) fn remove(&mut self, id: Id, table: KnownTable) {
        while self.sources[id].top.is_some() {
            self.pop(id);
        }
        let source = self.sources[id];
        let place = self.place_of(source.limit, source.address);
        table.line(place.line).clear(usize::from(source.word));
        self.owners[place.line as usize][usize::from(source.word)] = 0;
        *self.limits[source.limit].counts.of(&source) -= 1;
        self.sources.remove(id);
    }

    /// Clears the words of a line that have no owner.
    pub(crate) fn clear_unowned(&self, line: usize, table: KnownTable) {
        let words = table.line(line as u32);
        for (word, owner) in self.owners[line].iter().enumerate() {
            if *owner == 0 && words.entry(word).is_some() {
                words.clear(word);
            }
        }
    }

    /// Changes a source, and keeps its allowance and its limit's counts right.
    fn update(&mut self, id: Id, change: impl FnOnce(&mut Source)) {
        let source = &mut self.sources[id];
        let counts = &mut self.limits[source.limit].counts;
        *counts.of(source) -= 1;
        change(source);
        let in_force = stack(&self.entries, source.top).find(|entry| !entry.is_suspended);
        source.allowance = in_force.map_or(Allowance::SUSPENDED, |entry| entry.allowance);
        *counts.of(source) += 1;
    }

    /// Counts a sample of an established source.
    pub(crate) fn add_sample(&mut self, id: Id, tokens: f32) {
        let source = &mut self.sources[id];
        let now = self.limits[source.limit].calm_time();
        source.average.add(tokens, now);
    }

    /// Makes a newcomer an established source, which needs an [entry](Self::push) next.
    pub(crate) fn establish(&mut self, id: Id, average: Average, since: Since) {
        self.pop_temporary(id);
        self.update(id, |source| {
            source.is_established = true;
            source.average = average;
            source.since = since;
        });
    }

    pub(crate) fn set_raised(&mut self, id: Id, raised: u16) {
        self.sources[id].raised = raised;
    }

    /// Returns the entries of a source, from the youngest to the oldest.
    pub(crate) fn entries_of(&self, id: Id) -> impl Iterator<Item = &Entry> {
        stack(&self.entries, self.sources[id].top)
    }

    /// Returns the allowance that a source has without this entry.
    pub(crate) fn allowance_below(&self, entry: &Entry) -> Allowance {
        let below = entry.below.map(|below| self.entries[below].allowance);
        below.unwrap_or(Allowance::SUSPENDED)
    }

    /// Returns the tokens per second that an entry adds to its source's allowance.
    pub(crate) fn added_rate(&self, entry: &Entry) -> f64 {
        entry.allowance.rate() - self.allowance_below(entry).rate()
    }

    /// Returns true if a source that has entries can get another one.
    pub(crate) fn has_room_for_raise(&self) -> bool {
        self.entries.len().saturating_sub(self.sources.len()) < self.capacity.max(MIN_RAISES)
    }

    /// Gives a source a larger allowance, as the youngest entry of the queue.
    pub(crate) fn push(&mut self, id: Id, allowance: Allowance, kind: Kind) {
        let source = self.sources[id];
        let entry = Entry::new(id, allowance, source.top, kind);
        if kind == Kind::Temporary {
            self.rooms.take(&source, self.added_rate(&entry));
        }
        let queue = &mut self.limits[source.limit].queue;
        let top = if source.top.is_none() && self.rules.breaks(Mutation::OldestSuspended) {
            queue.push_oldest(&mut self.entries, entry)
        } else {
            queue.push(&mut self.entries, entry)
        };
        self.update(id, |source| source.top = Some(top));
    }

    /// Removes the youngest entry of a source.
    fn pop(&mut self, id: Id) {
        let source = self.sources[id];
        let Some(top) = source.top else { return };
        let entry = self.entries[top];
        if entry.kind == Kind::Temporary {
            self.rooms.release(&source, self.added_rate(&entry));
        }
        let queue = &mut self.limits[source.limit].queue;
        queue.remove(&mut self.entries, top);
        self.update(id, |source| source.top = entry.below);
    }

    pub(crate) fn has_temporary(&self, id: Id) -> bool {
        let top = self.entries_of(id).next();
        top.is_some_and(|top| top.kind == Kind::Temporary)
    }

    /// Removes the temporary entries of a source.
    pub(crate) fn pop_temporary(&mut self, id: Id) {
        while self.has_temporary(id) {
            self.pop(id);
        }
    }

    /// Lowers the allowance of a source without temporary entries. The rest keeps its place in the queue.
    pub(crate) fn lower(&mut self, id: Id, allowance: Allowance) {
        while let Some(top) = self.sources[id].top {
            if self.allowance_below(&self.entries[top]) < allowance {
                self.entries[top].allowance = allowance;
                return self.update(id, |_| {});
            }
            self.pop(id);
        }
    }

    /// Suspends the youngest entry of a limit that is in force, and returns it.
    pub(crate) fn suspend(&mut self, limit: Id) -> Option<Entry> {
        let id = self.limits[limit].queue.suspend(&mut self.entries)?;
        self.update(self.entries[id].source, |_| {});
        Some(self.entries[id])
    }

    /// Restores the oldest suspended entry of a limit, and returns it.
    pub(crate) fn restore(&mut self, limit: Id) -> Option<Entry> {
        let id = self.limits[limit].queue.restore(&mut self.entries)?;
        self.update(self.entries[id].source, |_| {});
        Some(self.entries[id])
    }

    /// Returns the next entry of the [walk](crate::queue::Queue::begin_walk) through a limit's queue.
    pub(crate) fn walk(&mut self, limit: Id) -> Option<Entry> {
        let id = self.limits[limit].queue.walk(&self.entries)?;
        Some(self.entries[id])
    }

    /// Returns the time since a source's bucket became full, which is negative while it has a debt.
    pub(crate) fn idle_ns(&self, id: Id, kernel: Kernel) -> i64 {
        let source = &self.sources[id];
        let place = self.place_of(source.limit, source.address);
        let word = kernel.table.line(place.line).entry(source.word.into());
        word.map_or(i64::MAX, |word| word.idle_ns(kernel.now.0))
    }

    /// Writes a source's word, unless it has the source's allowance already.
    pub(crate) fn publish(&self, id: Id, fill: Fill, kernel: Kernel) {
        let source = &self.sources[id];
        let place = self.place_of(source.limit, source.address);
        let word = kernel.table.line(place.line).entry(source.word.into());
        if word.is_none_or(|word| word.tag() != place.tag || word.allowance() != source.allowance) {
            self.write(id, fill, kernel);
        }
    }

    /// Writes a source's word.
    pub(crate) fn write(&self, id: Id, fill: Fill, kernel: Kernel) {
        let source = &self.sources[id];
        let limit = &self.limits[source.limit];
        let KnownPlace { line, tag } = self.place_of(source.limit, source.address);
        let allowance = source.allowance;
        let now = kernel.now.0;
        let holding = |packets, at| {
            KnownEntry::with_packets(tag, allowance, packets, limit.packet_bits(), at)
        };
        let entry = match fill {
            _ if allowance == Allowance::SUSPENDED => KnownEntry::full(tag, allowance, now),
            Fill::Full => KnownEntry::full(tag, allowance, now),
            Fill::Packets(packets) => holding(packets, now),
            Fill::Empty => {
                let part = f64::from(tag as u8) / 256.0;
                let earned_ns = limit.tokens_of(part) / allowance.rate() * 1e9;
                holding(0, now.saturating_sub(earned_ns as u64))
            }
        };
        kernel.table.line(line).set(source.word.into(), entry);
    }

    /// Panics if an invariant is broken. It visits all sources and lines.
    pub(crate) fn check_invariants(&self, table: KnownTable) {
        assert!(self.sources.len() <= self.capacity);
        let owned = self.owners.iter().flatten().filter(|owner| **owner != 0);
        assert_eq!(owned.count(), self.sources.len());
        let mut rooms = Rooms::default();
        let mut entries = 0;
        for (id, source) in self.sources.iter() {
            assert_eq!(self.find(source.limit, source.address), Some(id));
            let place = self.place_of(source.limit, source.address);
            let word = table.line(place.line).entry(source.word.into());
            let word = word.map(|word| (word.tag(), word.allowance()));
            assert_eq!(word, Some((place.tag, source.allowance)));
            let is_learned = self.entries_of(id).last().map(|e| e.kind == Kind::Learned);
            assert_eq!(is_learned, Some(source.is_established));
            for entry in self.entries_of(id) {
                assert_eq!(entry.source, id);
                assert!(self.allowance_below(entry) < entry.allowance);
                if let Some(below) = entry.below.map(|below| self.entries[below]) {
                    assert!(entry.is_suspended || !below.is_suspended);
                    assert!(entry.kind == Kind::Temporary || below.kind == Kind::Learned);
                }
                if entry.kind == Kind::Temporary {
                    rooms.take(source, self.added_rate(entry));
                }
                entries += 1;
            }
        }
        assert_eq!(entries, self.entries.len());
        assert!(entries <= self.sources.len() + self.capacity.max(MIN_RAISES));
        assert_eq!(rooms, self.rooms);
        for (id, limit) in self.limits.iter() {
            limit.queue.check_invariants(&self.entries);
            let mut counts = Counts::default();
            let own = self.sources.iter().filter(|(_, source)| source.limit == id);
            own.for_each(|(_, source)| *counts.of(source) += 1);
            assert_eq!(counts, limit.counts);
        }
    }
}

/// Returns an entry and those below it.
fn stack(entries: &Arena<Entry>, top: Option<Id>) -> impl Iterator<Item = &Entry> {
    let top = top.map(|top| &entries[top]);
    core::iter::successors(top, |entry| entry.below.map(|below| &entries[below]))
}
