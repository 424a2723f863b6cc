//! A few hundred rows in sorted lists: 16 bytes for an exposure, and 32 for a total.

use alloc::vec::Vec;
use core::array;

use weir_model::experiment::{MAX_ARMS, OwnMetric, mix};

use super::{
    events::{Moment, Values},
    facts::{Changes, Exposure, Total},
};

/// The number of entries by which a list grows. Doubling would waste up to half of the memory.
const GROWTH: usize = 32;

/// Invariants: the lists ascend by user and origin without repetition, each total's user has an exposure, and no
/// entry's version is above that of the shard.
#[derive(Clone, Debug, Default)]
pub(super) struct Shard {
    exposures: Vec<StoredExposure>,
    totals: Vec<StoredTotal>,
    /// The number of changes so far.
    version: u32,
    /// The result of [`Self::digest`], until the next change.
    digest: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct StoredExposure {
    user: u64,
    /// The moment times [`MAX_ARMS`], plus the arm.
    moment_and_arm: u32,
    version: u32,
}

#[derive(Clone, Copy, Debug)]
struct StoredTotal {
    user: u64,
    origin: u32,
    values: Values,
    version: u32,
}

impl StoredExposure {
    const fn unpacked(&self) -> Exposure {
        Exposure {
            user: self.user,
            arm: (self.moment_and_arm % MAX_ARMS as u32) as u8,
            at: Moment(self.moment_and_arm / MAX_ARMS as u32),
        }
    }
}

impl Shard {
    pub(super) const fn version(&self) -> u32 {
        self.version
    }

    pub(super) const fn users(&self) -> usize {
        self.exposures.len()
    }

    pub(super) const fn totals(&self) -> usize {
        self.totals.len()
    }

    pub(super) fn exposed_at(&self, user: u64) -> Option<Moment> {
        Some(self.exposures[self.find_exposure(user).ok()?].unpacked().at)
    }

    /// Keeps an exposure unless the user has an earlier one. Returns true if that is a change.
    pub(super) fn expose(&mut self, Exposure { user, arm, at }: Exposure) -> bool {
        let moment_and_arm = at.min(Moment::MAX).0 * MAX_ARMS as u32 + u32::from(arm);
        let place = self.find_exposure(user);
        if place.is_ok_and(|index| self.exposures[index].moment_and_arm <= moment_and_arm) {
            return false;
        }
        let version = self.next_version();
        put(
            &mut self.exposures,
            place,
            StoredExposure {
                user,
                moment_and_arm,
                version,
            },
        );
        true
    }

    /// Combines values with an origin's total for an exposed user. Returns true if that is a change.
    pub(super) fn combine(
        &mut self,
        Total {
            user,
            origin,
            values,
        }: Total,
        combine: fn(u32, u32) -> u32,
    ) -> bool {
        let place = self
            .totals
            .binary_search_by_key(&(user, origin), |total| (total.user, total.origin));
        let before = place.map_or(Values::default(), |index| self.totals[index].values);
        let values = capped(before, values, combine);
        if values == before || self.find_exposure(user).is_err() {
            return false;
        }
        let version = self.next_version();
        put(
            &mut self.totals,
            place,
            StoredTotal {
                user,
                origin,
                values,
                version,
            },
        );
        true
    }

    /// Removes the users with larger hashes.
    pub(super) fn keep_up_to(&mut self, largest: u64) {
        self.exposures.retain(|exposure| exposure.user <= largest);
        self.totals.retain(|total| total.user <= largest);
        self.digest = None;
    }

    /// Returns each user's exposure, with the capped sum of the user's totals.
    pub(super) fn rows(&self) -> impl Iterator<Item = (Exposure, Values)> {
        let mut totals = self.totals.iter().peekable();
        self.exposures.iter().map(move |exposure| {
            let mut values = Values::default();
            while let Some(total) = totals.next_if(|total| total.user == exposure.user) {
                values = capped(values, total.values, u32::saturating_add);
            }
            (exposure.unpacked(), values)
        })
    }

    /// Appends the facts that have changed after a version.
    pub(super) fn append_since(&self, version: u32, changes: &mut Changes) {
        if version == self.version {
            return;
        }
        let exposures = self.exposures.iter().filter(|one| one.version > version);
        changes
            .exposures
            .extend(exposures.map(StoredExposure::unpacked));
        let totals = self.totals.iter().filter(|one| one.version > version);
        changes.totals.extend(totals.map(
            |&StoredTotal {
                 user,
                 origin,
                 values,
                 ..
             }| Total {
                user,
                origin,
                values,
            },
        ));
    }

    /// Returns a hash of all facts, which is equal in copies that have the same ones.
    pub(super) fn digest(&mut self) -> u64 {
        *self.digest.get_or_insert_with(|| {
            let exposures = self
                .exposures
                .iter()
                .flat_map(|one| [one.user, one.moment_and_arm.into()]);
            let totals = self.totals.iter().flat_map(|one| {
                [one.user, one.origin.into()]
                    .into_iter()
                    .chain(one.values.map(u64::from))
            });
            exposures
                .chain(totals)
                .fold(1, |digest, word| mix(digest) ^ word)
        })
    }

    fn find_exposure(&self, user: u64) -> Result<usize, usize> {
        self.exposures
            .binary_search_by_key(&user, |exposure| exposure.user)
    }

    const fn next_version(&mut self) -> u32 {
        self.digest = None;
        self.version = self.version.saturating_add(1);
        self.version
    }
}

fn capped(one: Values, other: Values, combine: fn(u32, u32) -> u32) -> Values {
    array::from_fn(|metric| combine(one[metric], other[metric]).min(OwnMetric::FULL))
}

/// Replaces or inserts an entry at the result of a binary search.
fn put<T>(list: &mut Vec<T>, place: Result<usize, usize>, entry: T) {
    match place {
        Ok(index) => list[index] = entry,
        Err(index) => {
            if list.len() == list.capacity() {
                list.reserve_exact(GROWTH);
            }
            list.insert(index, entry);
        }
    }
}
