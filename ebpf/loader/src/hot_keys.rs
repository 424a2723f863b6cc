//! The set of hot keys, and their entries in the kernel.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::IpAddr,
};

use aya::maps::{HashMap, MapData, MapError};
use weir_abi::{HotKey as Entry, Rule, maps};
use weir_model::{HotKey, LimitId, Revision, hot::MAX_HOT_KEYS, prefix::Prefix};

use crate::{
    error::{DataplaneError, map_error},
    maps::Maps,
    slots::{Bucket, Slots},
    sys,
    typed::Raw,
};

const _: () = assert!(MAX_HOT_KEYS <= maps::HOT_SLOTS);

/// The set of hot keys.
#[derive(Debug, Default)]
pub(crate) struct HotKeys {
    keys: BTreeMap<LimitId, InstalledHotKey>,
    /// Slots without an entry; the one that was released last is at the end.
    free: VecDeque<u32>,
    /// The former owners of free slots. No two slots have the same owner.
    former: BTreeMap<(LimitId, Revision), u32>,
    /// True if a packet may still use a released bucket.
    must_wait: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct InstalledHotKey {
    pub(crate) key: HotKey,
    /// The revision of the keyed limit.
    pub(crate) revision: Revision,
    /// The key of the entry in the kernel's map.
    pub(crate) entry: Entry,
    pub(crate) slot: u32,
}

impl HotKeys {
    /// Reads the hot keys from the kernel, and removes the incomplete entries of a daemon that was killed.
    pub(crate) fn read(
        kernel: &mut Maps,
        slots: &Slots,
        side: u32,
    ) -> Result<Self, DataplaneError> {
        let mut hot = Self {
            must_wait: true,
            ..Self::default()
        };
        let first = kernel.slots();
        let mut owners = BTreeMap::new();
        for slot in (first..).take(maps::HOT_SLOTS) {
            let owner = kernel.limits.get(&slot, 0);
            let owner = owner.map_err(map_error(maps::LIMITS))?.0;
            let owner = (LimitId(owner.limit), Revision(owner.revision as u32));
            owners.insert(slot, owner);
        }
        let mut in_use = BTreeSet::new();
        for (entry, slot) in entries(&kernel.hot)? {
            let owner = u32::try_from(slot).ok().and_then(|slot| {
                let owner = owners.get(&slot)?;
                Some((slot, *owner))
            });
            let known = owner.and_then(|(slot, (id, revision))| {
                let (limit, bucket) = slots.by_slot(entry.slot)?;
                let index = maps::sided(entry.slot, side);
                let rule = kernel.rules.get(&index, 0).ok()?.0;
                let key = key_of(&rule, &entry)?;
                let is_whole = bucket.revision == revision && in_use.insert(slot);
                is_whole.then_some(InstalledHotKey {
                    key: HotKey { id, limit, key },
                    revision,
                    entry,
                    slot,
                })
            });
            match known {
                Some(known) => hot.add(known),
                None => remove(kernel, &entry)?,
            }
        }
        for (slot, owner) in owners {
            if !in_use.contains(&slot) {
                hot.free.push_back(slot);
                if owner.0 != LimitId(0) {
                    hot.former.insert(owner, slot);
                }
            }
        }
        Ok(hot)
    }

    /// Returns all hot keys.
    pub(crate) fn known(&self) -> impl Iterator<Item = &InstalledHotKey> {
        self.keys.values()
    }

    /// Returns the leased bucket of a key.
    pub(crate) fn find(&self, id: LimitId) -> Option<Bucket> {
        self.keys.get(&id).map(|known| Bucket {
            slot: known.slot,
            revision: known.revision,
        })
    }

    /// Returns the number of hot keys of the limit in this slot.
    pub(crate) fn count(&self, limit_slot: u32) -> u16 {
        let of_limit = |known: &&InstalledHotKey| known.entry.slot == limit_slot;
        // There are at most 256.
        self.keys.values().filter(of_limit).count() as u16
    }

    /// Waits until no packet uses a released bucket.
    pub(crate) fn wait_for_packets(&mut self) {
        if std::mem::take(&mut self.must_wait) {
            sys::wait_for_packets();
        }
    }

    /// Returns a slot for a new key: the same as before, if it was hot already.
    pub(crate) fn slot_for(&mut self, owner: (LimitId, Revision)) -> Option<u32> {
        let slot = match self.former.get(&owner) {
            Some(slot) => *slot,
            None => *self.free.front()?,
        };
        self.free.retain(|free| *free != slot);
        self.former.retain(|_, former| *former != slot);
        Some(slot)
    }

    pub(crate) fn add(&mut self, known: InstalledHotKey) {
        self.keys.insert(known.key.id, known);
    }

    /// Removes a key, and releases its slot.
    pub(crate) fn give_up(&mut self, known: &InstalledHotKey) {
        self.keys.remove(&known.key.id);
        self.free.push_back(known.slot);
        self.former
            .insert((known.key.id, known.revision), known.slot);
        self.must_wait = true;
    }
}

/// Returns all entries with the slots of their buckets.
pub(crate) fn entries(
    hot: &HashMap<MapData, Raw<Entry>, u64>,
) -> Result<Vec<(Entry, u64)>, DataplaneError> {
    let entries = hot.iter();
    let entries = entries.map(|entry| entry.map(|(key, slot)| (key.0, slot)));
    let entries = entries.collect::<Result<_, MapError>>();
    entries.map_err(map_error(maps::HOT))
}

pub(crate) fn insert(kernel: &mut Maps, known: &InstalledHotKey) -> Result<(), DataplaneError> {
    /// `BPF_NOEXIST` of linux/bpf.h: fails instead of overwriting.
    const BPF_NOEXIST: u64 = 1;
    let inserted = kernel
        .hot
        .insert(&Raw(known.entry), &u64::from(known.slot), BPF_NOEXIST);
    inserted.map_err(map_error(maps::HOT))
}

pub(crate) fn remove(kernel: &mut Maps, entry: &Entry) -> Result<(), DataplaneError> {
    match kernel.hot.remove(&Raw(*entry)) {
        Err(MapError::KeyNotFound) => Ok(()),
        removed => removed.map_err(map_error(maps::HOT)),
    }
}

/// Returns the kernel's entry for a key of the limit in this slot.
pub(crate) fn entry(slot: u32, key: Prefix) -> Entry {
    let mut bytes = [0; 16];
    let family = match key.address() {
        IpAddr::V4(address) => {
            bytes[..4].copy_from_slice(&address.octets());
            4
        }
        IpAddr::V6(address) => {
            bytes = address.octets();
            6
        }
    };
    Entry {
        slot,
        family,
        source: std::array::from_fn(|word| {
            let bytes = &bytes[4 * word..4 * word + 4];
            u32::from_ne_bytes(bytes.try_into().expect("four bytes"))
        }),
    }
}

/// Returns the key of an entry, according to the limit's rule; `None` if the limit has no such keys.
pub(crate) fn key_of(rule: &Rule, entry: &Entry) -> Option<Prefix> {
    if rule.keyed == 0 {
        return None;
    }
    let bytes = entry.source.map(u32::to_ne_bytes);
    let ones = |mask: &[u32]| mask.iter().map(|word| word.count_ones()).sum::<u32>() as u8;
    let (address, length) = match entry.family {
        4 => (IpAddr::from(bytes[0]), ones(&[rule.key_mask4])),
        6 => {
            let mut address = [0; 16];
            address.copy_from_slice(bytes.as_flattened());
            (IpAddr::from(address), ones(&rule.key_mask6))
        }
        _ => return None,
    };
    let key = Prefix::containing(address, length)?;
    (self::entry(entry.slot, key) == *entry).then_some(key)
}
