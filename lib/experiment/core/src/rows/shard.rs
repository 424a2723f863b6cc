//! A few hundred rows in a sorted list, with 32 bytes for each.

use alloc::vec::Vec;
use core::{array, ops::Range};

use weir_model::experiment::{MAX_ARMS, OwnMetric, mix};

use super::{
    events::{Moment, Values},
    facts::{Changes, Exposure, Total},
};

/// The capacities of the list. The last has room for a shard of a million users, and further ones are multiples of it.
/// All shards grow together, so an allocator could not use the memory that many small steps would free.
const CAPACITIES: [usize; 3] = [4, 32, 320];

/// Invariants: entries ascend by user and origin without repetition. A user has one entry without values, or one for
/// each total, and all of them have the same exposure. No entry's version is above that of the shard.
#[derive(Clone, Debug, Default)]
pub(super) struct Shard {
    entries: Vec<Entry>,
    users: usize,
    /// The number of changes so far.
    version: u32,
    /// The result of [`Self::digest`], until the next change.
    digest: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Entry {
    user: u64,
    /// The moment of the exposure times [`MAX_ARMS`], plus the arm.
    moment_and_arm: u32,
    origin: u32,
    version: u32,
    /// The three lower bytes of each value.
    values: [[u8; 3]; 4],
}

const _: () = assert!(size_of::<Entry>() == 32 && OwnMetric::FULL < 1 << 24);

impl Entry {
    const fn exposure(&self) -> Exposure {
        Exposure {
            user: self.user,
            arm: (self.moment_and_arm % MAX_ARMS as u32) as u8,
            at: Moment(self.moment_and_arm / MAX_ARMS as u32),
        }
    }

    fn values(&self) -> Values {
        self.values
            .map(|[low, middle, high]| u32::from_le_bytes([low, middle, high, 0]))
    }

    fn total(&self) -> Option<Total> {
        let values = self.values();
        (values != Values::default()).then_some(Total {
            user: self.user,
            origin: self.origin,
            values,
        })
    }
}

impl Shard {
    pub(super) const fn version(&self) -> u32 {
        self.version
    }

    pub(super) const fn users(&self) -> usize {
        self.users
    }

    pub(super) const fn entries(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn exposed_at(&self, user: u64) -> Option<Moment> {
        Some(self.entries[self.find(user)].first()?.exposure().at)
    }

    /// Keeps an exposure unless the user has an earlier one. Returns true if that is a change.
    pub(super) fn expose(&mut self, Exposure { user, arm, at }: Exposure) -> bool {
        let moment_and_arm = at.min(Moment::MAX).0 * MAX_ARMS as u32 + u32::from(arm);
        let own = self.find(user);
        if !own.is_empty() && self.entries[own.start].moment_and_arm <= moment_and_arm {
            return false;
        }
        let version = self.next_version();
        if own.is_empty() {
            self.users += 1;
            self.insert(
                own.start,
                Entry {
                    user,
                    moment_and_arm,
                    version,
                    ..Entry::default()
                },
            );
        }
        for entry in &mut self.entries[own] {
            *entry = Entry {
                moment_and_arm,
                version,
                ..*entry
            };
        }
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
        let Range { start, end } = self.find(user);
        let own = &self.entries[start..end];
        let Some(&first) = own.first() else {
            return false;
        };
        let place = first.total().map_or(Ok(0), |_| {
            own.binary_search_by_key(&origin, |entry| entry.origin)
        });
        let before = place.map_or(Values::default(), |index| own[index].values());
        let after = capped(before, values, combine);
        if after == before {
            return false;
        }
        let values = after.map(u32::to_le_bytes).map(|[lower @ .., _]| lower);
        let entry = Entry {
            origin,
            values,
            version: self.next_version(),
            ..first
        };
        match place {
            Ok(index) => self.entries[start + index] = entry,
            Err(index) => self.insert(start + index, entry),
        }
        true
    }

    /// Removes the users with larger hashes.
    pub(super) fn keep_up_to(&mut self, largest: u64) {
        self.entries.retain(|entry| entry.user <= largest);
        self.users = self.rows().count();
        self.digest = None;
    }

    /// Returns each user's exposure, with the capped sum of the user's totals.
    pub(super) fn rows(&self) -> impl Iterator<Item = (Exposure, Values)> {
        self.entries
            .chunk_by(|one, other| one.user == other.user)
            .map(|own| {
                let add = |sum, entry: &Entry| capped(sum, entry.values(), u32::saturating_add);
                (
                    own[0].exposure(),
                    own[1..].iter().fold(own[0].values(), add),
                )
            })
    }

    /// Appends the facts of the entries that have changed after a version.
    pub(super) fn append_since(&self, version: u32, changes: &mut Changes) {
        if version == self.version {
            return;
        }
        for entry in self.entries.iter().filter(|one| one.version > version) {
            changes.exposures.push(entry.exposure());
            changes.totals.extend(entry.total());
        }
    }

    /// Returns a hash of all facts, which is equal in copies that have the same ones.
    pub(super) fn digest(&mut self) -> u64 {
        let words = |one: &Entry| {
            [one.user, one.moment_and_arm.into(), one.origin.into()]
                .into_iter()
                .chain(one.values().map(u64::from))
        };
        *self.digest.get_or_insert_with(|| {
            self.entries
                .iter()
                .flat_map(words)
                .fold(1, |digest, word| mix(digest) ^ word)
        })
    }

    /// Returns the positions of a user's entries, or the empty range where they belong.
    fn find(&self, user: u64) -> Range<usize> {
        let start = self.entries.partition_point(|entry| entry.user < user);
        start
            ..start
                + self.entries[start..]
                    .iter()
                    .take_while(|entry| entry.user == user)
                    .count()
    }

    fn insert(&mut self, index: usize, entry: Entry) {
        let length = self.entries.len();
        if let Some(capacity) = CAPACITIES.into_iter().find(|&capacity| capacity > length) {
            self.entries.reserve_exact(capacity - length);
        }
        self.entries.insert(index, entry);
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
