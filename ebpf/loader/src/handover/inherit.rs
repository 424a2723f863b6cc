//! Transfers counters.
//!
//! The old layout's counters no longer change, while the new ones already count. So the old sums are stored
//! beside the new counters instead of being added to them, which can be repeated safely. Readers add the two.

use std::{collections::HashMap, io, os::fd::AsFd as _};

use weir_abi::maps;

use crate::{
    pins::PinDirectory,
    raw::{self, WordMap},
    sys,
};

/// Writes the inherited counters of `new`, for pairs of an old and a new slot.
pub(super) fn set(old: &PinDirectory, new: &PinDirectory, slots: &[(u32, u32)]) -> io::Result<()> {
    let sums = Sums::open(old, maps::TOTALS, maps::INHERITED_TOTALS)?;
    WordMap::open(&new.pin(maps::INHERITED_TOTALS))?.set(0, &sums.of(0)?)?;

    let sums = Sums::open(old, maps::COUNTERS, maps::INHERITED_COUNTERS)?;
    let inherited = WordMap::open(&new.pin(maps::INHERITED_COUNTERS))?;
    let mut more = beyond_the_array(old)?;
    for (from, to) in slots {
        let mut sum = more.remove(from).unwrap_or_default();
        raw::add(&mut sum, &sums.of(*from)?);
        inherited.set(*to, &sum)?;
    }
    Ok(())
}

/// Returns the sums in [`maps::MORE_COUNTERS`] by slot; none if the layout has no such map.
fn beyond_the_array(layout: &PinDirectory) -> io::Result<HashMap<u32, Vec<u64>>> {
    let mut sums = HashMap::new();
    let path = layout.pin(maps::MORE_COUNTERS);
    if path.exists() {
        for (key, value) in raw::counters_of_cpus(sys::open_pinned(&path)?.as_fd())? {
            let words = Vec::from_iter(
                value
                    .as_chunks()
                    .0
                    .iter()
                    .map(|word| u64::from_ne_bytes(*word)),
            );
            raw::add(sums.entry(key.index).or_default(), &words);
        }
    }
    Ok(sums)
}

/// The counters of a layout, including those that it had inherited.
struct Sums {
    own: WordMap,
    inherited: WordMap,
}

impl Sums {
    fn open(layout: &PinDirectory, own: &str, inherited: &str) -> io::Result<Self> {
        Ok(Self {
            own: WordMap::open(&layout.pin(own))?,
            inherited: WordMap::open(&layout.pin(inherited))?,
        })
    }

    fn of(&self, key: u32) -> io::Result<Vec<u64>> {
        let mut sum = self.own.sum(key)?.unwrap_or_default();
        raw::add(&mut sum, &self.inherited.sum(key)?.unwrap_or_default());
        Ok(sum)
    }
}
