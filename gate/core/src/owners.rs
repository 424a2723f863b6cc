//! The owner of each partition, for servers without a leader.

use alloc::{collections::BTreeSet, vec, vec::Vec};

use weir_bucket::mix;
use weir_model::partition::{GateId, PARTITIONS, Partition};

/// The phase of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// It collects the rows of the other members, and takes no partition yet.
    Joining,
    /// It takes partitions.
    Active,
    /// It hands its partitions over.
    Leaving,
}

/// The owner of a partition. Of two rows the greater one holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row {
    /// A number that grows whenever an owner starts without a hand-over from the last one.
    pub epoch: u64,
    /// The number of hand-overs in this epoch.
    pub moves: u64,
    /// The member that counts the partition.
    pub owner: GateId,
}

/// The partition table of one member, and the rendezvous order that changes it.
///
/// A partition belongs to the first active member in its order. Until its present owner has handed it
/// over or is unreachable, the row names that owner.
#[derive(Debug)]
pub(crate) struct Owners {
    rows: Vec<Option<Row>>,
    active: BTreeSet<GateId>,
    /// The first two active members in the order of each partition.
    preferred: Vec<[Option<GateId>; 2]>,
}

impl Owners {
    pub(crate) fn new() -> Self {
        Self {
            rows: vec![None; PARTITIONS],
            active: BTreeSet::new(),
            preferred: vec![[None; 2]; PARTITIONS],
        }
    }

    pub(crate) fn row(&self, partition: Partition) -> Option<Row> {
        self.rows[partition.index()]
    }

    pub(crate) fn owner(&self, partition: Partition) -> Option<GateId> {
        self.row(partition).map(|row| row.owner)
    }

    pub(crate) fn preferred(&self, partition: Partition) -> Option<GateId> {
        self.preferred[partition.index()][0]
    }

    /// Returns the first active member in a partition's order, other than this one.
    pub(crate) fn first_except(&self, partition: Partition, member: GateId) -> Option<GateId> {
        let mut order = self.preferred[partition.index()].into_iter().flatten();
        order.find(|&other| other != member)
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = (Partition, Row)> {
        Partition::all().filter_map(|partition| Some((partition, self.row(partition)?)))
    }

    /// Adds a member to the order, or removes it. Returns true if this is a change.
    pub(crate) fn set_active(&mut self, member: GateId, is_active: bool) -> bool {
        let is_changed = if is_active {
            self.active.insert(member)
        } else {
            self.active.remove(&member)
        };
        if is_changed {
            for partition in Partition::all() {
                let salt = mix(u64::from(partition.0) + 1);
                let first_except = |skipped| {
                    let members = self
                        .active
                        .iter()
                        .copied()
                        .filter(|&one| Some(one) != skipped);
                    members.max_by_key(|one| mix(one.0 ^ salt))
                };
                let first = first_except(None);
                self.preferred[partition.index()] = [first, first_except(first)];
            }
        }
        is_changed
    }

    /// Stores a row of another member, unless the stored one is greater.
    pub(crate) fn accept(&mut self, partition: Partition, row: Row) {
        let stored = &mut self.rows[partition.index()];
        *stored = Some(row).max(*stored);
    }

    /// Names an owner that starts a new epoch. Returns the row.
    pub(crate) fn take(&mut self, partition: Partition, owner: GateId) -> Row {
        let epoch = self
            .row(partition)
            .map_or(0, |row| row.epoch)
            .saturating_add(1);
        *self.rows[partition.index()].insert(Row {
            epoch,
            moves: 0,
            owner,
        })
    }

    /// Names an owner that continues the counters of the last one. Returns the row.
    pub(crate) fn pass(&mut self, partition: Partition, owner: GateId) -> Row {
        let (epoch, moves) = self
            .row(partition)
            .map_or((0, 0), |row| (row.epoch, row.moves));
        let moves = moves.saturating_add(1);
        *self.rows[partition.index()].insert(Row {
            epoch,
            moves,
            owner,
        })
    }
}
