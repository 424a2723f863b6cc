//! The saved form of the history.
//!
//! It begins with [`MAGIC`] and [`VERSION`]. Parts follow, each with its length, its records, and a checksum that
//! also covers all earlier parts. A record of a limit precedes the entries of its queue, from the oldest to the
//! youngest. The last record marks the end. Numbers are little-endian. Nothing depends on the boot clock, the
//! seeds or the table.

use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

use weir_bucket::{Allowance, mix};
use weir_model::{Cost, LimitId, Nanos, time::nanos_of};

use crate::{
    arena::Id,
    average::{Average, CalmTime},
    limit::Limit,
    pressure::MAX_HOLD,
    queue::{Entry, Kind},
    source::{Address, Since, Source},
    store::{Fill, Kernel, Store},
};

const MAGIC: [u8; 8] = *b"weirknwn";
const VERSION: u32 = 1;
/// Maximum number of records in a part, which is one step of a save.
const PART_RECORDS: usize = 12_288;

/// The first byte of each kind of record. That of an entry also has its flags.
const END: u8 = 0;
const LIMIT: u8 = 1;
const ENTRY: u8 = 0x80;
const IS_V6: u8 = 1;
const IS_TEMPORARY: u8 = 2;
const IS_SUSPENDED: u8 = 4;
/// The flag of a source's oldest entry, which also has its age and its average.
const IS_FIRST: u8 = 8;
const FLAGS: u8 = IS_V6 | IS_TEMPORARY | IS_SUSPENDED | IS_FIRST;

/// The reason why a saved history cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The bytes are cut short, changed, or no history at all.
    #[error("the saved history of known sources is damaged or incomplete")]
    Damaged,
    /// Another version of Weir wrote the bytes.
    #[error("the saved history of known sources has format {0}, but this version reads format 1")]
    Version(u32),
}

/// A save in progress.
#[derive(Debug)]
pub(crate) struct Save {
    /// Limits that have not begun.
    pending: Vec<LimitId>,
    /// The limit in progress, and the number of entries that it may still add. The bound ends the walk through
    /// a queue that keeps growing.
    current: Option<(LimitId, usize)>,
    /// The checksum of the last part, if there was one.
    checksum: Option<u64>,
    is_complete: bool,
}

impl Save {
    pub(crate) const fn new(limits: Vec<LimitId>) -> Self {
        Self {
            pending: limits,
            current: None,
            checksum: None,
            is_complete: false,
        }
    }

    pub(crate) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the next part.
    pub(crate) fn step(
        &mut self,
        store: &mut Store,
        active: &BTreeMap<LimitId, Id>,
        now: Nanos,
    ) -> Vec<u8> {
        let mut records = Vec::new();
        for _ in 0..PART_RECORDS {
            if let Some(entry) = self.next_entry(store, active) {
                write_entry(&mut records, &entry, &store.sources()[entry.source], now);
            } else if let Some(id) = self.pending.pop() {
                self.current = active.get(&id).map(|limit| {
                    let limit = &mut store.limits[*limit];
                    write_limit(&mut records, limit);
                    limit.queue.begin_walk();
                    (id, limit.queue.len())
                });
            } else {
                records.push(END);
                self.is_complete = true;
                break;
            }
        }
        let mut part = Vec::with_capacity(records.len() + 24);
        if self.checksum.is_none() {
            part.extend(MAGIC);
            part.extend(VERSION.to_le_bytes());
        }
        let checksum = checksum(self.checksum.unwrap_or(0), &records);
        self.checksum = Some(checksum);
        part.extend((records.len() as u32).to_le_bytes());
        part.extend(records);
        part.extend(checksum.to_le_bytes());
        part
    }

    fn next_entry(&mut self, store: &mut Store, active: &BTreeMap<LimitId, Id>) -> Option<Entry> {
        let (limit, left) = self.current.as_mut()?;
        *left = left.checked_sub(1)?;
        store.walk(*active.get(limit)?)
    }
}

/// Returns the checksum of a part. Each step is a bijection, so a change within one word always changes it.
pub(crate) fn checksum(earlier: u64, records: &[u8]) -> u64 {
    let (words, rest) = records.as_chunks::<8>();
    let words = words.iter().map(|word| u64::from_le_bytes(*word));
    let words = words.chain(rest.iter().map(|byte| u64::from(*byte)));
    words.fold(mix(!earlier ^ records.len() as u64), |sum, word| {
        mix(sum ^ word)
    })
}

const fn cost_code(cost: Cost) -> u8 {
    match cost {
        Cost::Packets => 0,
        Cost::Bits => 1,
        Cost::Connections => 2,
    }
}

fn write_limit(bytes: &mut Vec<u8>, limit: &Limit) {
    bytes.extend([LIMIT, cost_code(limit.definition.cost)]);
    bytes.extend(limit.definition.id.0.to_le_bytes());
    bytes.extend(nanos_of(limit.calm).to_le_bytes());
    bytes.extend(nanos_of(limit.pressure.hold).to_le_bytes());
    bytes.push(limit.usual.is_some().into());
    if let Some(usual) = limit.usual {
        write_average(bytes, usual);
    }
}

fn write_entry(bytes: &mut Vec<u8>, entry: &Entry, source: &Source, now: Nanos) {
    let Address { is_v6, bits } = source.address;
    let flag = |flag, is_set| if is_set { flag } else { 0 };
    let flags = flag(IS_V6, is_v6)
        | flag(IS_TEMPORARY, entry.kind == Kind::Temporary)
        | flag(IS_SUSPENDED, entry.is_suspended)
        | flag(IS_FIRST, entry.below.is_none());
    bytes.extend([ENTRY | flags, entry.allowance.code()]);
    bytes.extend_from_slice(&bits.to_le_bytes()[..address_bytes(is_v6)]);
    if entry.below.is_none() {
        bytes.extend((source.since.age(now).as_secs() as u32).to_le_bytes());
        if entry.kind == Kind::Learned {
            write_average(bytes, source.average);
        }
    }
}

fn write_average(bytes: &mut Vec<u8>, average: Average) {
    for word in [average.tokens.to_bits(), average.first.0, average.last.0] {
        bytes.extend(word.to_le_bytes());
    }
}

const fn address_bytes(is_v6: bool) -> usize {
    if is_v6 { 8 } else { 4 }
}

/// The record of a limit.
struct SavedLimit {
    id: LimitId,
    cost_code: u8,
    calm: Duration,
    hold: Duration,
    usual: Option<Average>,
}

/// The record of an entry.
struct SavedEntry {
    address: Address,
    allowance: Allowance,
    kind: Kind,
    is_suspended: bool,
    /// The source's age, if this is its oldest entry.
    age: Option<Duration>,
    /// The source's average, if this is its oldest entry and it is established.
    average: Option<Average>,
}

enum Record {
    Limit(SavedLimit),
    Entry(SavedEntry),
    End,
}

/// The bytes that are not read yet. Its methods return `None` for damaged ones.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }

    /// Reads a number of at most eight bytes.
    fn number(&mut self, bytes: usize) -> Option<u64> {
        let mut word = [0; 8];
        word[..bytes].copy_from_slice(self.take(bytes)?);
        Some(u64::from_le_bytes(word))
    }

    fn average(&mut self) -> Option<Average> {
        let average = Average {
            tokens: f32::from_bits(self.number(4)? as u32),
            first: CalmTime(self.number(4)? as u32),
            last: CalmTime(self.number(4)? as u32),
        };
        let is_valid = average.tokens.is_finite() && average.tokens >= 0.0;
        (is_valid && average.first <= average.last).then_some(average)
    }

    fn record(&mut self) -> Option<Record> {
        match self.number(1)? as u8 {
            END => Some(Record::End),
            LIMIT => self.limit().map(Record::Limit),
            flags if flags & !FLAGS == ENTRY => self.entry(flags).map(Record::Entry),
            _ => None,
        }
    }

    fn limit(&mut self) -> Option<SavedLimit> {
        Some(SavedLimit {
            cost_code: self.number(1)? as u8,
            id: LimitId(self.number(8)?),
            calm: Duration::from_nanos(self.number(8)?),
            hold: Duration::from_nanos(self.number(8)?).min(MAX_HOLD),
            usual: match self.number(1)? {
                0 => None,
                _ => Some(self.average()?),
            },
        })
    }

    fn entry(&mut self, flags: u8) -> Option<SavedEntry> {
        let has = |flag| flags & flag != 0;
        let code = self.number(1)? as u8;
        let allowance = Allowance::from_code(code);
        let is_v6 = has(IS_V6);
        let bits = self.number(address_bytes(is_v6))?;
        let mut entry = SavedEntry {
            address: Address { is_v6, bits },
            allowance,
            kind: match has(IS_TEMPORARY) {
                true => Kind::Temporary,
                false => Kind::Learned,
            },
            is_suspended: has(IS_SUSPENDED),
            age: None,
            average: None,
        };
        if has(IS_FIRST) {
            entry.age = Some(Duration::from_secs(self.number(4)?));
            if entry.kind == Kind::Learned {
                entry.average = Some(self.average()?);
            }
        }
        (allowance.code() == code && allowance != Allowance::SUSPENDED).then_some(entry)
    }

    /// Passes on the records of all parts, up to the end or to the first damage.
    fn parts(mut self, mut visit: impl FnMut(Record)) -> Option<()> {
        let mut sum = 0;
        loop {
            let length = self.number(4)?;
            let mut part = Reader(self.take(length as usize)?);
            sum = checksum(sum, part.0);
            if self.number(8)? != sum {
                return None;
            }
            while !part.0.is_empty() {
                match part.record()? {
                    Record::End => return (part.0.is_empty() && self.0.is_empty()).then_some(()),
                    record => visit(record),
                }
            }
        }
    }
}

fn read(bytes: &[u8], visit: impl FnMut(Record)) -> Result<(), RestoreError> {
    let mut reader = Reader(bytes.strip_prefix(&MAGIC).ok_or(RestoreError::Damaged)?);
    match reader.number(4).ok_or(RestoreError::Damaged)? as u32 {
        VERSION => reader.parts(visit).ok_or(RestoreError::Damaged),
        other => Err(RestoreError::Version(other)),
    }
}

/// Adds a saved history to the store, and returns the number of added sources.
pub(crate) fn restore(
    bytes: &[u8],
    store: &mut Store,
    active: &BTreeMap<LimitId, Id>,
    kernel: Kernel,
) -> Result<usize, RestoreError> {
    read(bytes, |_| {})?;
    let mut current = None;
    let mut restored = 0;
    read(bytes, |record| match record {
        Record::Limit(saved) => {
            let id = active.get(&saved.id).copied();
            current = id.filter(|id| restore_limit(&mut store.limits[*id], &saved));
        }
        Record::Entry(saved) => {
            if let Some(limit) = current
                && restore_entry(store, limit, &saved, kernel).is_some()
            {
                restored += usize::from(saved.age.is_some());
            }
        }
        Record::End => {}
    })?;
    // Words are written last, since only the final allowance shows whether one can stay.
    for (id, _) in store.sources().iter() {
        store.publish(id, Fill::Full, kernel);
    }
    Ok(restored)
}

/// Returns false if the saved limit does not fit this one.
fn restore_limit(limit: &mut Limit, saved: &SavedLimit) -> bool {
    let fits = cost_code(limit.definition.cost) == saved.cost_code && limit.queue.len() == 0;
    if fits {
        limit.calm = saved.calm;
        limit.pressure.hold = saved.hold;
        limit.usual = saved.usual;
    }
    fits
}

/// Returns `None` if the entry is skipped. The queue changed while it was saved, so a source may appear twice, or
/// a raise without its source.
fn restore_entry(store: &mut Store, limit: Id, saved: &SavedEntry, kernel: Kernel) -> Option<()> {
    if saved.kind == Kind::Temporary && store.rooms().is_full() {
        return None;
    }
    let id = match saved.age {
        Some(age) => {
            // Later parts can be ahead of the calm time in the limit's record.
            let now = store.limits[limit].calm_time();
            let average = saved.average.map(|average| Average {
                first: average.first.min(now),
                last: average.last.min(now),
                ..average
            });
            let source = Source::new(limit, saved.address, average, Since::new(age, kernel.now));
            store.insert(source, kernel.table)?
        }
        None => {
            let id = store.find(limit, saved.address)?;
            let top = store.entries_of(id).next()?;
            let is_in_order = top.kind == Kind::Learned || saved.kind == Kind::Temporary;
            let is_raise = top.allowance < saved.allowance && is_in_order;
            (is_raise && store.has_room_for_raise()).then_some(id)?
        }
    };
    store.push(id, saved.allowance, saved.kind);
    if saved.is_suspended && store.limits[limit].queue.first_suspended().is_none() {
        store.suspend(limit);
    }
    Some(())
}
