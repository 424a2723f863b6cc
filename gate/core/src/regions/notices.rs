//! The notices by which this gate raises the ceilings of other regions (rule 31).

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use super::{ceilings, holding::Holding, neighbours::OtherRegion};
use crate::{
    key::Key,
    limit::Charge,
    loan_role::{Demand, Notice, RegionId},
    time::Time,
};

/// Maximum number of ceilings whose notices a gate keeps. Beyond it one is dropped, and the next request repeats it.
pub const MAX_NOTICES: usize = 32_768;
/// The time after which a request repeats the notice of its ceiling, since a region may have lost its counters.
const REPEAT_PERIOD: Duration = Duration::from_mins(1);
/// The pause after which the notices that a region has not confirmed are sent again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The time between two removals of the notices of ended windows.
const SWEEP_PERIOD: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// The key and its whole quota.
    charge: Charge,
    demand: Demand,
    /// The largest quota that needs no further notice, and the tenure and the time for which that holds.
    covered: Option<u32>,
    tenure: u64,
    repeat_at: Duration,
}

/// The keys of the ceilings that one region has not confirmed, without those of open calls.
#[derive(Debug, Default)]
struct Queue {
    unsent: BTreeSet<Key>,
    failed: BTreeSet<Key>,
    retry_at: Duration,
}

/// The latest notice for each ceiling.
///
/// Invariant: the queues have only keys of `all`.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    all: BTreeMap<Key, Entry>,
    queues: BTreeMap<RegionId, Queue>,
    sweep_at: Duration,
}

impl Notices {
    /// Replaces the regions. A new one gets all notices.
    pub(crate) fn set_regions(&mut self, regions: &[OtherRegion]) {
        (self.queues).retain(|id, _| regions.iter().any(|region| region.id == *id));
        for region in regions {
            self.queues.entry(region.id).or_insert_with(|| Queue {
                unsent: self.all.keys().copied().collect(),
                ..Queue::default()
            });
        }
    }

    /// Queues the notice of a charge for all regions. Returns false if an earlier one covers it.
    pub(crate) fn add(
        &mut self,
        charge: Charge,
        holding: &Holding,
        tenure: u64,
        now: Time,
    ) -> bool {
        let (key, quota) = (ceilings::key_of(charge), charge.limit.size());
        let earlier = self.all.get(&key).copied();
        let earlier = earlier.filter(|old| old.demand.window_end_s == holding.window_end_s);
        if earlier.is_some_and(|old| {
            old.covered >= Some(quota) && old.tenure == tenure && now.monotonic < old.repeat_at
        }) {
            return false;
        }
        let is_queued = |queue: &Queue| queue.unsent.contains(&key) || queue.failed.contains(&key);
        let undelivered = earlier
            .filter(|old| old.charge.limit.size() > quota && self.queues.values().any(is_queued));
        let entry = Entry {
            charge: undelivered.map_or(charge, |old| old.charge),
            demand: holding.notice(Notice::Ceiling),
            covered: Some(quota),
            tenure,
            repeat_at: now.monotonic + REPEAT_PERIOD,
        };
        if !self.all.contains_key(&key) && self.all.len() >= MAX_NOTICES {
            // Keys are hashes, so the next one is a random choice.
            let next = self.all.range(key..).chain(&self.all).next();
            if let Some((&dropped, _)) = next {
                self.remove(dropped);
            }
        }
        self.all.insert(key, entry);
        for queue in self.queues.values_mut() {
            queue.unsent.insert(key);
        }
        true
    }

    /// Lets the next request under a larger quota repeat its notice, since a region has checked the key under this one.
    pub(crate) fn uncover(&mut self, charge: Charge) {
        if let Some(entry) = self.all.get_mut(&ceilings::key_of(charge)) {
            entry.covered = entry.covered.min(Some(charge.limit.size()));
        }
    }

    /// Removes and returns the next notice for a region.
    pub(crate) fn next(&mut self, region: RegionId, now: Time) -> Option<(Charge, Demand)> {
        let queue = self.queues.get_mut(&region)?;
        if queue.unsent.is_empty() && queue.retry_at <= now.monotonic {
            core::mem::swap(&mut queue.unsent, &mut queue.failed);
        }
        let mut entries = core::iter::from_fn(|| self.all.get(&queue.unsent.pop_first()?));
        let entry = entries.find(|entry| now.unix.as_secs() < entry.demand.window_end_s)?;
        Some((entry.charge, entry.demand))
    }

    /// Queues a notice again that a region has not confirmed.
    pub(crate) fn retry(
        &mut self,
        region: RegionId,
        (charge, demand): (Charge, Demand),
        now: Time,
    ) {
        let key = ceilings::key_of(charge);
        let Some((entry, queue)) = self.all.get_mut(&key).zip(self.queues.get_mut(&region)) else {
            return;
        };
        if demand.window_end_s == entry.demand.window_end_s
            && charge.limit.size() > entry.charge.limit.size()
        {
            entry.charge = charge;
        }
        if queue.failed.is_empty() {
            queue.retry_at = now.monotonic + RETRY_PAUSE;
        }
        queue.failed.insert(key);
    }

    /// Removes the notices of ended windows.
    pub(crate) fn sweep(&mut self, now: Time) {
        if self.all.is_empty() || now.monotonic < self.sweep_at {
            return;
        }
        self.sweep_at = now.monotonic + SWEEP_PERIOD;
        let ended =
            (self.all.iter()).filter(|(_, one)| one.demand.window_end_s <= now.unix.as_secs());
        for key in alloc::vec::Vec::from_iter(ended.map(|(&key, _)| key)) {
            self.remove(key);
        }
    }

    fn remove(&mut self, key: Key) {
        self.all.remove(&key);
        for queue in self.queues.values_mut() {
            queue.unsent.remove(&key);
            queue.failed.remove(&key);
        }
    }

    pub(crate) fn check_invariants(&self) {
        assert!(self.all.len() <= MAX_NOTICES);
        let mut queued =
            (self.queues.values()).flat_map(|one| one.unsent.iter().chain(&one.failed));
        assert!(queued.all(|key| self.all.contains_key(key)));
    }
}
