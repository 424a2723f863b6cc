//! The assignment of slots to limits.
//!
//! A slot belongs to a limit and its revision until it is needed for another. So a limit that leaves the policy
//! and returns keeps its bucket.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use weir_abi::maps;
use weir_model::{LimitId, Revision};

use crate::{
    error::{DataplaneError, map_error},
    maps::Maps,
};

/// The bucket of a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bucket {
    pub(crate) slot: u32,
    pub(crate) revision: Revision,
}

/// The owner of each slot.
#[derive(Debug, Default)]
pub(crate) struct Slots {
    by_owner: BTreeMap<(LimitId, Revision), u32>,
    owners: HashMap<u32, (LimitId, Revision)>,
    active: BTreeMap<LimitId, Bucket>,
    never_used: BTreeSet<u32>,
}

impl Slots {
    /// Reads the owners from the kernel, and the active limits from the policy on `side`.
    pub(crate) fn read(kernel: &Maps, side: u32) -> Result<Self, DataplaneError> {
        let mut slots = Self::default();
        for slot in 0..kernel.slots() {
            let owner = kernel.limits.get(&slot, 0);
            let owner = owner.map_err(map_error(maps::LIMITS))?.0;
            if owner.limit == 0 {
                slots.never_used.insert(slot);
                continue;
            }
            let limit = LimitId(owner.limit);
            let revision = Revision(owner.revision as u32);
            slots.created((limit, revision), slot);
            let rule = kernel.rules.get(&maps::sided(slot, side), 0);
            if rule.map_err(map_error(maps::RULES))?.0.limit == owner.limit {
                slots.active.insert(limit, Bucket { slot, revision });
            }
        }
        Ok(slots)
    }

    /// Returns the limits of the active policy.
    pub(crate) fn active(&self) -> impl Iterator<Item = (LimitId, Bucket)> + '_ {
        self.active.iter().map(|(limit, bucket)| (*limit, *bucket))
    }

    /// Returns the owner of a slot.
    pub(crate) fn owner(&self, slot: u32) -> Option<LimitId> {
        self.owners.get(&slot).map(|(limit, _)| *limit)
    }

    /// Returns the active limit in this slot.
    pub(crate) fn by_slot(&self, slot: u32) -> Option<(LimitId, Bucket)> {
        let limit = self.owner(slot)?;
        let bucket = self.find(limit)?;
        (bucket.slot == slot).then_some((limit, bucket))
    }

    /// Returns the bucket of an active limit.
    pub(crate) fn find(&self, limit: LimitId) -> Option<Bucket> {
        self.active.get(&limit).copied()
    }

    /// Assigns slots to these limits: the existing ones, or slots that neither these limits nor the active
    /// policy use. Returns true with each slot that has to be initialised.
    pub(crate) fn assign(
        &self,
        wanted: impl IntoIterator<Item = (LimitId, Revision)>,
    ) -> Result<Vec<(u32, bool)>, DataplaneError> {
        let wanted: Vec<_> = wanted.into_iter().collect();
        let own = |owner: &(LimitId, Revision)| self.by_owner.get(owner).copied();
        let taken: BTreeSet<u32> = wanted
            .iter()
            .filter_map(own)
            .chain(self.active.values().map(|bucket| bucket.slot))
            .collect();
        // Slots that were never used come first, so that limits which return find their bucket.
        let mut free = self
            .never_used
            .iter()
            .chain(self.by_owner.values())
            .filter(|slot| !taken.contains(slot));
        wanted
            .iter()
            .map(|owner| match own(owner) {
                Some(slot) => Ok((slot, false)),
                None => free.next().map(|slot| (*slot, true)).ok_or({
                    DataplaneError::TooLarge {
                        what: "limits, with those of the policy in force",
                        found: wanted.len() + self.active.len(),
                        most: self.never_used.len() + self.owners.len(),
                    }
                }),
            })
            .collect()
    }

    /// Records the new owner of a slot.
    pub(crate) fn created(&mut self, owner: (LimitId, Revision), slot: u32) {
        self.never_used.remove(&slot);
        if let Some(former) = self.owners.insert(slot, owner) {
            self.by_owner.remove(&former);
        }
        self.by_owner.insert(owner, slot);
    }

    /// Records the limits of the new active policy, and returns those of the former one.
    pub(crate) fn activate(
        &mut self,
        active: BTreeMap<LimitId, Bucket>,
    ) -> BTreeMap<LimitId, Bucket> {
        std::mem::replace(&mut self.active, active)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner(id: u64) -> (LimitId, Revision) {
        (LimitId(id), Revision(0))
    }

    fn slots(used: &[(u64, u32)], active: &[u64], never_used: &[u32]) -> Slots {
        Slots {
            by_owner: used.iter().map(|(id, slot)| (owner(*id), *slot)).collect(),
            owners: used.iter().map(|(id, slot)| (*slot, owner(*id))).collect(),
            active: active
                .iter()
                .map(|id| {
                    let slot = used.iter().find(|(other, _)| other == id).unwrap().1;
                    let revision = Revision(0);
                    (LimitId(*id), Bucket { slot, revision })
                })
                .collect(),
            never_used: never_used.iter().copied().collect(),
        }
    }

    #[test]
    fn limits_keep_their_slots() {
        let slots = slots(&[(1, 0), (2, 1)], &[1], &[2, 3]);
        let assigned = slots.assign([owner(1), owner(9), owner(2)]).unwrap();
        assert_eq!(assigned, [(0, false), (2, true), (1, false)]);
    }

    #[test]
    fn slots_of_former_limits_are_reused_last() {
        let mut slots = slots(&[(1, 0), (2, 1)], &[1], &[2]);
        let assigned = slots.assign([owner(8), owner(9)]).unwrap();
        assert_eq!(assigned, [(2, true), (1, true)]);
        assert!(slots.assign([owner(7), owner(8), owner(9)]).is_err());
        slots.created(owner(9), 1);
        assert_eq!(slots.assign([owner(9)]).unwrap(), [(1, false)]);
        assert!(slots.assign([owner(2), owner(3), owner(4)]).is_err());
    }
}
