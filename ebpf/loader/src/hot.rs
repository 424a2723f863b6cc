//! Hot keys: keys of keyed limits that have a leased bucket of their own.
//!
//! A leader adds and removes them while packets arrive, so a packet may observe any intermediate state:
//!
//! - A bucket is created, empty and without a grant, before an entry leads to it.
//! - When an entry is removed, packets use the key's ordinary bucket again. New entries and buckets are only
//!   created after waiting for all packets that are being processed: the kernel reuses an entry's memory at
//!   once, so a packet of the former key could otherwise spend the new key's tokens.
//! - The limit's rule contains the number of its entries, and is updated last, so that packets do not search in
//!   vain for long. It may be wrong for a moment, or permanently after a crash: if it is too large, packets
//!   search in vain; if it is zero, the key is treated as an ordinary one. The same holds for the key's mark in the index.
//!
//! All state is in the kernel, so a restarted daemon continues with it.

use std::collections::{BTreeMap, BTreeSet};

use weir_abi::{HotKey as Entry, InstallRequest, InstallStatus, Marks, Operation, Rule, maps};
use weir_model::{HotKey, LimitId, Revision};

use crate::{
    dataplane::Dataplane,
    error::{DataplaneError, map_error},
    hot_keys::{InstalledHotKey, entry, insert, key_of, remove},
    requests::{Target, expect},
    slots::Bucket,
    typed::Raw,
};

impl Dataplane {
    /// Returns the hot keys, ordered by id. They survive a restart.
    pub fn hot_keys(&self) -> impl Iterator<Item = HotKey> + '_ {
        self.hot.known().map(|known| known.key)
    }

    /// Returns true if this is the id of a hot key.
    #[must_use]
    pub fn is_hot(&self, id: LimitId) -> bool {
        self.hot.find(id).is_some()
    }

    /// Replaces the set of hot keys. Existing ones keep their bucket; new ones are empty, without grant and
    /// floor. Keys that do not belong to the active policy are ignored.
    ///
    /// # Errors
    ///
    /// If there are more than [`maps::HOT_SLOTS`], or a map cannot be written. The change may be incomplete
    /// then, and the next call continues it.
    pub fn set_hot_keys(&mut self, keys: &[HotKey]) -> Result<(), DataplaneError> {
        let mut wanted = BTreeMap::new();
        for key in keys {
            if let Some((revision, entry)) = self.entry(key)? {
                wanted.insert(key.id, (*key, revision, entry));
            }
        }
        if wanted.len() > maps::HOT_SLOTS {
            return Err(DataplaneError::TooLarge {
                what: "hot keys",
                found: wanted.len(),
                most: maps::HOT_SLOTS,
            });
        }
        let is_wanted = |known: &InstalledHotKey| {
            let wanted = wanted.get(&known.key.id);
            wanted.is_some_and(|(_, _, entry)| *entry == known.entry)
        };
        self.drop_hot_keys(|known| !is_wanted(known))?;
        let new: Vec<_> = wanted
            .into_values()
            .filter(|(key, ..)| self.hot.find(key.id).is_none())
            .collect();
        self.make_hot(&new)
    }

    /// Removes the hot keys of limits that are no longer active.
    pub(crate) fn drop_inactive_hot_keys(&mut self) -> Result<(), DataplaneError> {
        let of_limit = |limit| {
            let bucket: Option<Bucket> = self.slots.find(limit);
            bucket.map(|bucket| bucket.slot)
        };
        let strange: BTreeSet<LimitId> = self
            .hot
            .known()
            .filter(|known| of_limit(known.key.limit) != Some(known.entry.slot))
            .map(|known| known.key.id)
            .collect();
        self.drop_hot_keys(|known| strange.contains(&known.key.id))
    }

    fn drop_hot_keys(
        &mut self,
        leaves: impl Fn(&InstalledHotKey) -> bool,
    ) -> Result<(), DataplaneError> {
        let leaving: Vec<InstalledHotKey> = self.hot.known().copied().filter(leaves).collect();
        for known in &leaving {
            remove(&mut self.maps, &known.entry)?;
            self.hot.give_up(known);
        }
        self.count_hot_keys(leaving.iter().map(|known| known.entry.slot))
    }

    /// Creates a bucket for each of these keys, and then the entry that leads to it.
    pub(crate) fn make_hot(
        &mut self,
        new: &[(HotKey, Revision, Entry)],
    ) -> Result<(), DataplaneError> {
        if new.is_empty() {
            return Ok(());
        }
        self.hot.wait_for_packets();
        let mut made = Vec::with_capacity(new.len());
        for (key, revision, entry) in new {
            let slot = self.hot.slot_for((key.id, *revision));
            let slot = slot.ok_or(DataplaneError::TooLarge {
                what: "hot keys",
                found: self.hot.known().count() + new.len(),
                most: maps::HOT_SLOTS,
            })?;
            self.reset_counters(&[slot])?;
            made.push(InstalledHotKey {
                key: *key,
                revision: *revision,
                entry: *entry,
                slot,
            });
        }
        let create: Vec<InstallRequest> = made
            .iter()
            .map(|known| {
                let target = Target {
                    limit: known.key.id,
                    revision: known.revision,
                    slot: known.slot,
                };
                target.request(Operation::Create)
            })
            .collect();
        let created = self.run_install(&create);
        let created = created.and_then(|created| expect(&created, &[InstallStatus::Installed]));
        let mut inserted = created;
        for known in &made {
            if inserted.is_ok() {
                inserted = insert(&mut self.maps, known);
            }
            match inserted {
                Ok(()) => self.hot.add(*known),
                Err(_) => self.hot.give_up(known),
            }
        }
        let counted = self.count_hot_keys(made.iter().map(|known| known.entry.slot));
        inserted.and(counted)
    }

    /// Returns the slots of limits with hot keys.
    pub(crate) fn hot_limits(&self) -> impl Iterator<Item = u32> + '_ {
        self.hot.known().map(|known| known.entry.slot)
    }

    /// Updates the number of hot keys in the rules of these slots, on both sides, and the marks of the keys.
    pub(crate) fn count_hot_keys(
        &mut self,
        limit_slots: impl Iterator<Item = u32>,
    ) -> Result<(), DataplaneError> {
        let error = map_error(maps::RULES);
        let limit_slots: BTreeSet<u32> = limit_slots.collect();
        if !limit_slots.is_empty() {
            let keys = self.hot.known().map(|known| known.key.key);
            self.maps.index.replace(Marks::HOT_KEY, keys);
        }
        for slot in limit_slots {
            let hot_keys = self.hot.count(slot);
            for side in [0, 1] {
                let index = maps::sided(slot, side);
                let rule = self.maps.rules.get(&index, 0).map_err(&error)?.0;
                if rule.keyed != 0 && rule.hot_keys != hot_keys {
                    // All other bytes stay the same, so concurrent readers are not affected.
                    let rule = Rule { hot_keys, ..rule };
                    self.maps.rules.set(index, &Raw(rule), 0).map_err(&error)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the kernel's entry for a key; `None` if the key does not belong to a limit of the active policy.
    fn entry(&self, key: &HotKey) -> Result<Option<(Revision, Entry)>, DataplaneError> {
        let Some(bucket) = self.slots.find(key.limit) else {
            return Ok(None);
        };
        let rule = self.active_rule(bucket)?;
        let entry = entry(bucket.slot, key.key);
        let is_key = key_of(&rule, &entry) == Some(key.key);
        Ok(is_key.then_some((bucket.revision, entry)))
    }
}
