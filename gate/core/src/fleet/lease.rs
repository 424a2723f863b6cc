//! A gate's copy of the partition table, and the lease under which it holds.

use alloc::vec::Vec;
use core::time::Duration;

use weir_model::{
    Nanos,
    message::Shared,
    partition::{GateLease, Partition, Table, Version},
};

/// A lease ends early by one part in this number. A time service may slow the clock down by a tenth.
const SLOWNESS_DIVISOR: u32 = 8;

/// Invariant: no lease that ends at `end` came with a newer table than `table`.
#[derive(Debug, Default)]
pub(super) struct Lease {
    /// It has no rows before the first message.
    pub(super) table: Table,
    pub(super) end: Duration,
    /// The start of the latest lease.
    pub(super) anchor: Option<Nanos>,
}

impl Lease {
    pub(super) fn holds(&self, now: Duration) -> bool {
        now < self.end
    }

    /// Applies a message of the leader. Returns the partitions whose rows have changed.
    pub(super) fn accept(&mut self, lease: &GateLease) -> Vec<Partition> {
        let anchor = Duration::from_nanos(lease.anchor.0);
        let own = self.table.version;
        let is_whole = lease.base == Version::default() && lease.changes.is_some();
        // An older table is a late message, unless it answers a report from after the end of the lease: then
        // ZooKeeper has lost its terms.
        let is_of_new_fleet = is_whole && anchor >= self.end && self.anchor < Some(lease.anchor);
        let is_based = is_whole || (own.term == lease.base.term && lease.base <= own);
        if !is_based || (lease.version < own && !is_of_new_fleet) {
            return Vec::new();
        }
        self.anchor = self.anchor.max(Some(lease.anchor));
        if !lease.lease.is_zero() {
            let length = lease.lease - lease.lease / SLOWNESS_DIVISOR;
            self.end = self.end.max(anchor.saturating_add(length));
        }
        // The table of a new fleet may have the version of this one.
        let is_new = |changes: &&Shared<Table>| {
            lease.version != own || (is_whole && !changes.is_of_fleet_of(&self.table))
        };
        let Some(changes) = lease.changes.as_ref().filter(is_new) else {
            return Vec::new();
        };
        let mut rows = core::mem::take(&mut self.table.rows);
        let mut changed = Vec::new();
        for (partition, row) in &changes.rows {
            match rows.get_mut(partition.index()) {
                Some((_, known)) if known == row => continue,
                Some((_, known)) => known.clone_from(row),
                None if is_whole => rows.push((*partition, row.clone())),
                None => continue,
            }
            changed.push(*partition);
        }
        self.table = Table {
            rows,
            portion: changes.portion.clone(),
            ..**changes
        };
        changed
    }
}
