//! Learning and ageing while a limit is calm.

use alloc::{vec, vec::Vec};
use core::time::Duration;

use weir_bucket::{Allowance, mix};

use crate::{
    arena::Id,
    average::{Average, CalmTime},
    queue::Kind,
    source::{Address, Since, Source},
    store::{Fill, Kernel, Store},
};

/// An allowance is at least this multiple of its source's average rate.
const MARGIN: f64 = 2.0;
/// Smallest allowance, in packets per second.
const MIN_PACKETS: f64 = 1.0 / 16.0;
/// Calm time without a sample after which a source is removed.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(6 * 3_600);
/// A host remembers as many first samples as its capacity of sources, but at least this many.
const MIN_SIGHTINGS: usize = 1 << 16;
/// Number of places in which a source's first sample can be.
const WAYS: usize = 4;

/// The first samples of sources that are not established.
///
/// A later source may overwrite an earlier one. So sources that send once take no further memory, and never
/// displace an established one.
#[derive(Debug)]
pub(crate) struct Sightings {
    /// Bits of the source's hash, never 0; the calm time; and the bits of its tokens. Plain numbers let the
    /// allocator provide the zeros, without a write to all of them.
    sets: Vec<[[u32; 3]; WAYS]>,
}

impl Sightings {
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            sets: vec![[[0; 3]; WAYS]; capacity.max(MIN_SIGHTINGS) / WAYS],
        }
    }

    /// Counts a sample. Returns the source's average if it also had a sample in an earlier tick.
    fn note(&mut self, hash: u64, tokens: f32, now: CalmTime) -> Option<Average> {
        let position = (u64::from(hash as u32) * self.sets.len() as u64) >> 32;
        let set = &mut self.sets[position as usize];
        let tag = (hash >> 32) as u32 | 1;
        let way_of = |tag| set.iter().position(|[held, ..]| *held == tag);
        // The choice varies with time, or sources with one period would overwrite each other forever.
        let any_way = mix(hash ^ u64::from(now.0)) as usize % WAYS;
        let way = way_of(tag).or_else(|| way_of(0)).unwrap_or(any_way);
        let place = &mut set[way];
        let [held, first, earlier] = *place;
        let first = CalmTime(first);
        if held != tag || first > now || now.since(first) >= FORGOTTEN_AFTER {
            *place = [tag, now.0, tokens.to_bits()];
            return None;
        }
        let mut average = Average::new(f32::from_bits(earlier), first);
        average.add(tokens, now);
        if first == now {
            *place = [tag, now.0, average.tokens.to_bits()];
            return None;
        }
        *place = [0; 3];
        Some(average)
    }
}

/// A sample of an admitted packet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub(crate) limit: Id,
    pub(crate) address: Address,
    pub(crate) tokens: f32,
}

/// Learns from a sample of a calm tick.
pub(crate) fn learn(store: &mut Store, sightings: &mut Sightings, sample: Sample, kernel: Kernel) {
    let known = store.find(sample.limit, sample.address);
    if let Some(id) = known.filter(|id| store.sources()[*id].is_established) {
        store.add_sample(id, sample.tokens);
        return adjust(store, id, kernel);
    }
    let limit = &store.limits[sample.limit];
    let hash = sample.address.hash(limit.definition.seed);
    let Some(average) = sightings.note(hash, sample.tokens, limit.calm_time()) else {
        return;
    };
    let since = Since::new(average.last.since(average.first), kernel.now);
    let id = match known {
        Some(newcomer) => {
            store.establish(newcomer, average, since);
            newcomer
        }
        None => {
            let source = Source::new(sample.limit, sample.address, Some(average), since);
            let Some(id) = store.insert(source, kernel.table) else {
                return;
            };
            id
        }
    };
    store.push(id, earned(store, id), Kind::Learned);
    store.publish(id, Fill::Full, kernel);
}

/// Lowers the allowance of an established source that has become slower, or removes a silent one.
pub(crate) fn age(store: &mut Store, id: Id, kernel: Kernel) {
    let source = &store.sources()[id];
    let limit = &store.limits[source.limit];
    if !source.is_established || !limit.is_learning {
        return;
    }
    if limit.calm_time().since(source.average.last) >= FORGOTTEN_AFTER {
        store.remove(id, kernel.table);
    } else {
        adjust(store, id, kernel);
    }
}

/// Returns the allowance that a source's average rate has earned.
fn earned(store: &Store, id: Id) -> Allowance {
    let source = &store.sources()[id];
    let limit = &store.limits[source.limit];
    let rate = MARGIN * source.average.rate(limit.calm_time());
    Allowance::at_least(rate.max(limit.tokens_of(MIN_PACKETS)))
}

/// Gives an established source the allowance that it has earned. Temporary entries stay until it earns more.
fn adjust(store: &mut Store, id: Id, kernel: Kernel) {
    let earned = earned(store, id);
    let learned = store.entries_of(id).find(|e| e.kind == Kind::Learned);
    let learned = learned.map_or(Allowance::SUSPENDED, |entry| entry.allowance);
    if earned > learned && store.has_room_for_raise() {
        store.pop_temporary(id);
        store.push(id, earned, Kind::Learned);
    } else if earned < learned && !store.has_temporary(id) {
        store.lower(id, earned);
    } else {
        return;
    }
    store.publish(id, Fill::Full, kernel);
}
