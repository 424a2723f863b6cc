//! Bans, and the queue of changes that the kernel does not have yet.

use std::{
    collections::{BTreeMap, HashSet, VecDeque},
    ops::Bound,
    time::Duration,
};

use weir_abi::{Ban, BanMap, Switches};
use weir_model::{Nanos, ban::covering, prefix::Prefix};

use crate::{ban_maps::map_of, error::DataplaneError, maps::Maps};

/// Maximum number of entries that one call writes, so that a large import delays no lease. The others wait.
const MAX_WRITES: usize = 2_000;
/// Minimum time between two searches for ended entries. Packets ignore them meanwhile.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The ends of a prefix's drops on the boot clock; [`Nanos::ZERO`] for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BanEnds {
    /// The end of its ban.
    pub ban: Nanos,
    /// The end of its drops for a request limit with `drop_for`.
    pub offence: Nanos,
    /// The end of its ban by a keyed limit with `ban_for`.
    pub excess: Nanos,
}

impl BanEnds {
    fn latest(self) -> Nanos {
        self.ban.max(self.offence).max(self.excess)
    }

    /// Reads the ends from a prefix's entry. A client's entry has no room for an excess that ends before one of
    /// the others.
    fn of(prefix: Prefix, entry: Ban) -> Self {
        let (offence, excess) = match map_of(prefix) {
            BanMap::Clients if entry.end_ns > entry.own_end_ns.max(entry.offence_end_ns) => {
                (entry.offence_end_ns, entry.end_ns)
            }
            BanMap::Clients => (entry.offence_end_ns, 0),
            BanMap::Prefixes4 | BanMap::Prefixes6 => (0, entry.offence_end_ns),
        };
        Self {
            ban: Nanos(entry.own_end_ns),
            offence: Nanos(offence),
            excess: Nanos(excess),
        }
    }
}

/// The bans that the kernel should have. Each prefix whose entry there may differ is in `waiting`.
#[derive(Debug, Default)]
pub(crate) struct Bans {
    ends: BTreeMap<Prefix, BanEnds>,
    /// The number of prefixes in `ends` for each [`BanMap`], by the position of its bit.
    counts: [usize; 3],
    /// The oldest change comes first.
    waiting: VecDeque<Prefix>,
    is_waiting: HashSet<Prefix>,
    /// The bits of the maps in the kernel's [`Switches::ban_maps`].
    switched_on: u32,
    next_sweep: Nanos,
}

impl Bans {
    pub(crate) const fn ends(&self) -> &BTreeMap<Prefix, BanEnds> {
        &self.ends
    }

    pub(crate) fn change(&mut self, prefix: Prefix, change: impl FnOnce(&mut BanEnds)) {
        let before = self.ends.get(&prefix).copied().unwrap_or_default();
        let mut ends = before;
        change(&mut ends);
        if ends == before {
            return;
        }
        self.store(prefix, ends);
        self.enqueue(prefix);
        if map_of(prefix) != BanMap::Clients {
            // In sorted order, a prefix is followed by those that it covers.
            let following = self.ends.range((Bound::Excluded(prefix), Bound::Unbounded));
            let nested = following.map(|(nested, _)| *nested);
            let nested = nested.take_while(|nested| prefix.contains(*nested));
            let nested: Vec<Prefix> = nested
                .filter(|nested| map_of(*nested) != BanMap::Clients)
                .collect();
            nested.into_iter().for_each(|nested| self.enqueue(nested));
        }
    }

    fn store(&mut self, prefix: Prefix, ends: BanEnds) {
        let count = &mut self.counts[(map_of(prefix) as u32).ilog2() as usize];
        if ends == BanEnds::default() {
            *count -= usize::from(self.ends.remove(&prefix).is_some());
        } else {
            *count += usize::from(self.ends.insert(prefix, ends).is_none());
        }
    }

    fn enqueue(&mut self, prefix: Prefix) {
        if self.is_waiting.insert(prefix) {
            self.waiting.push_back(prefix);
        }
    }

    /// Removes the prefixes whose drops have ended. The entries of those that they cover stay as they are,
    /// since an end in the past has no effect there.
    fn sweep(&mut self, now: Nanos) {
        if now < self.next_sweep {
            return;
        }
        self.next_sweep = now + SWEEP_INTERVAL;
        let ended = self.ends.iter().filter(|(_, ends)| ends.latest() <= now);
        for prefix in ended.map(|(prefix, _)| *prefix).collect::<Vec<_>>() {
            self.store(prefix, BanEnds::default());
            self.enqueue(prefix);
        }
    }

    /// Returns the entry that the kernel should have for a prefix.
    fn entry(&self, prefix: Prefix) -> Option<Ban> {
        let own = self.ends.get(&prefix)?;
        let (end, offence_end) = match map_of(prefix) {
            // Packets check the tries as well.
            BanMap::Clients => (own.latest(), own.offence),
            BanMap::Prefixes4 | BanMap::Prefixes6 => {
                let wider = covering(prefix).filter_map(|wider| self.ends.get(&wider));
                let end = wider.fold(own.latest(), |end, wider| end.max(wider.latest()));
                (end, own.excess)
            }
        };
        Some(Ban {
            end_ns: end.0,
            own_end_ns: own.ban.0,
            offence_end_ns: offence_end.0,
        })
    }

    /// Returns the bits of the maps that should have entries.
    fn used_maps(&self) -> u32 {
        let counts = (0..).zip(self.counts);
        counts.fold(0, |bits, (bit, count)| bits | u32::from(count > 0) << bit)
    }

    /// Writes the oldest changes to the kernel, and returns the number of those that still wait.
    pub(crate) fn write(&mut self, maps: &mut Maps, now: Nanos) -> Result<usize, DataplaneError> {
        self.sweep(now);
        self.switch_maps(maps);
        for _ in 0..MAX_WRITES {
            let Some(prefix) = self.waiting.pop_front() else {
                break;
            };
            if let Err(error) = maps.bans.write(prefix, self.entry(prefix)) {
                self.waiting.push_back(prefix);
                return Err(error);
            }
            self.is_waiting.remove(&prefix);
        }
        Ok(self.waiting.len())
    }

    /// Reads the bans of an earlier daemon, or of another layout.
    pub(crate) fn read(&mut self, maps: &mut Maps) -> Result<(), DataplaneError> {
        let entries = maps.bans.read()?;
        for (prefix, ban) in &entries {
            self.store(*prefix, BanEnds::of(*prefix, *ban));
        }
        // That daemon may have ended between the change of a prefix and those of the prefixes that it covers.
        for (prefix, ban) in entries {
            if self.entry(prefix) != Some(ban) {
                self.enqueue(prefix);
            }
        }
        // The kernel's value is unknown, and this one differs from every valid one.
        self.switched_on = u32::MAX;
        self.switch_maps(maps);
        Ok(())
    }

    /// Lets packets skip the maps that have no bans.
    fn switch_maps(&mut self, maps: &Maps) {
        let used = self.used_maps();
        if used != self.switched_on {
            let set = |switches: &mut Switches| {
                switches.ban_maps = switches.ban_maps & Switches::BANS_PASS_REPLIES | used
            };
            maps.index.switch(set);
            self.switched_on = used;
        }
    }
}
