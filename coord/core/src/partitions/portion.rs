//! Rule 25, *portions*, for gates: the table carries the fleet's portion to the owners.
//!
//! An owner counts only under a lease, and no lease is valid with an older table than its own. Voters store a table
//! before its leases leave, so later leaders continue its portion even if their copy of the record is older.

use weir_model::{
    Nanos,
    message::Shared,
    partition::{Table, Version},
    regions::Portion,
};

use super::gates::Gates;

/// A portion on its way to the gates, during one term.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct PortionRollout {
    /// The revision of the leader's copy.
    revision: u64,
    /// The leader's copy; `None` outside a world.
    portion: Option<Shared<Portion>>,
    /// The revision of the portion in the latest leases, and this term's first committed table with it.
    committed: Option<(u64, Version)>,
}

impl PortionRollout {
    pub(super) fn set(&mut self, revision: u64, portion: Option<&Portion>) {
        self.revision = revision;
        if self.portion.as_deref() != portion {
            self.portion = portion.cloned().map(Shared::new);
        }
    }

    /// Puts the portion into the table, unless that has a newer one. Returns true if the table has changed.
    pub(super) fn update(&self, table: &mut Table) -> bool {
        let is_new = table.portion != self.portion && revision_of(table) <= Some(self.revision);
        if is_new {
            table.portion.clone_from(&self.portion);
        }
        is_new
    }

    /// Records that all further leases have at least this table.
    pub(super) fn commit(&mut self, table: &Table) {
        if self.committed.map(|(revision, _)| revision) != revision_of(table) {
            self.committed = revision_of(table).map(|revision| (revision, table.version));
        }
    }

    /// Returns true if no gate can count under a portion below this revision any more.
    pub(super) fn is_enforced(&self, revision: u64, gates: &Gates, now: Nanos) -> bool {
        self.committed.is_some_and(|(committed, since)| {
            committed >= revision && !gates.may_count_before(since, now)
        })
    }
}

fn revision_of(table: &Table) -> Option<u64> {
    table.portion.as_ref().map(|portion| portion.revision)
}
