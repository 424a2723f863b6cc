//! The changes that make this region's copies equal to the bans of another one.

use std::{collections::BTreeMap, sync::Arc};

use weir_coord::zookeeper::{
    Ban,
    table::{Change, SHARDS, Shard, Snapshot},
};
use weir_model::FleetId;

use super::shards::bans_of;

/// The bans of another region by shard, in the form of copies.
pub(super) type Wanted = Vec<Arc<Shard<Ban>>>;

/// Compares the bans of one fleet with their copies.
pub(super) struct Comparison {
    fleet: FleetId,
    /// The wanted and the stored state of each shard when they last agreed.
    agreed: Vec<Option<[Arc<Shard<Ban>>; 2]>>,
}

impl Comparison {
    pub(super) fn new(fleet: FleetId) -> Self {
        Self {
            fleet,
            agreed: vec![None; SHARDS],
        }
    }

    /// Returns the changes, and the number of bans that are left out because the store would have more than `most`.
    pub(super) fn changes(
        &mut self,
        wanted: &Wanted,
        stored: &Snapshot<Ban>,
        most: usize,
        now_ms: u64,
    ) -> (Vec<Change<Ban>>, usize) {
        let mut difference = Difference::default();
        for ((wanted, stored), agreed) in wanted.iter().zip(stored.shards()).zip(&mut self.agreed) {
            let is_same =
                |pair: &[_; 2]| Arc::ptr_eq(&pair[0], wanted) && Arc::ptr_eq(&pair[1], stored);
            if !agreed.as_ref().is_some_and(is_same) {
                let before = difference.count();
                difference.add(wanted, stored, self.fleet, now_ms);
                *agreed = (difference.count() == before).then(|| [wanted, stored].map(Arc::clone));
            }
        }
        let Difference {
            lifted,
            changed,
            new,
        } = difference;
        let room = match new.is_empty() {
            true => 0,
            false => (most + lifted.len()).saturating_sub(stored.rows(now_ms).count()),
        };
        let refused = new.len().saturating_sub(room);
        // Removals come first, since they make room.
        let removals = lifted.into_iter().map(removal);
        let puts = changed.into_iter().chain(new.into_iter().take(room));
        (
            removals.chain(puts.cloned().map(Change::Put)).collect(),
            refused,
        )
    }
}

/// Returns the change that removes exactly this ban.
pub(super) fn removal(ban: &Ban) -> Change<Ban> {
    Change::Remove {
        key: ban.prefix,
        origin: Some(ban.origin.clone()),
    }
}

#[derive(Default)]
struct Difference<'b> {
    lifted: Vec<&'b Ban>,
    changed: Vec<&'b Ban>,
    new: Vec<&'b Ban>,
}

impl<'b> Difference<'b> {
    fn count(&self) -> usize {
        self.lifted.len() + self.changed.len() + self.new.len()
    }

    fn add(&mut self, wanted: &'b Shard<Ban>, stored: &'b Shard<Ban>, fleet: FleetId, now_ms: u64) {
        let copies = bans_of(stored, Some(fleet), now_ms);
        let mut copies = BTreeMap::from_iter(copies.map(|ban| ((ban.prefix, &ban.origin), ban)));
        for ban in bans_of(wanted, Some(fleet), now_ms) {
            match copies.remove(&(ban.prefix, &ban.origin)) {
                Some(copy) if copy == ban => {}
                Some(_) => self.changed.push(ban),
                None => self.new.push(ban),
            }
        }
        self.lifted.extend(copies.into_values());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_follow_their_fleet_within_the_bound_and_other_rows_stay() {
        const MOST: usize = 8;
        let [fleet, former] = [1, 2].map(|id| FleetId(uuid::Uuid::from_u128(id)));
        let ban = |host: u8, origin: &str, end| {
            Ban::try_from((format!("192.0.2.{host}"), origin.into(), end, String::new())).unwrap()
        };
        let others = [
            ban(1, "a", 99),
            ban(1, "b", 99).into_copy("eu", former),
            ban(1, "eu/a", 99),
        ];
        for seed in 0..10 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut stored = Snapshot::from_iter(others.clone());
            let mut wanted = Snapshot::default();
            let mut comparison = Comparison::new(fleet);
            for now_ms in 0..99 {
                let copy =
                    ban(random.u8(..12), "a", now_ms + random.u64(1..60)).into_copy("eu", fleet);
                let removal = removal(&copy);
                match random.u8(..5) {
                    0 => stored.apply(vec![removal], now_ms),
                    1 => wanted.apply(vec![removal], now_ms),
                    _ => wanted.apply(vec![Change::Put(copy)], now_ms),
                };
                let (changes, refused) =
                    comparison.changes(&wanted.shards().to_vec(), &stored, MOST, now_ms);
                stored.apply(changes, now_ms);
                let wanted = Vec::from_iter(wanted.rows(now_ms));
                let rest = stored.rows(now_ms).filter(|ban| !wanted.contains(ban));
                assert!(rest.eq(&others), "seed {seed}");
                let all = wanted.len() + others.len();
                assert_eq!(stored.rows(now_ms).count(), all.min(MOST), "seed {seed}");
                assert_eq!(refused, all.saturating_sub(MOST), "seed {seed}");
            }
        }
    }
}
