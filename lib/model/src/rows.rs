//! The rows of a proposal, shared between the code that creates them and the code that sends them.

use alloc::vec::Vec;
use core::{
    hash::{Hash, Hasher},
    ops::Deref,
};

use crate::{amount::Amount, identity::LimitId, shared::Shared};

/// One limit in a proposal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Row {
    /// The limit.
    pub limit: LimitId,
    /// The grant.
    pub amount: Amount,
    /// The amount that remains after the grant has expired.
    pub floor: Amount,
}

/// The rows of a proposal, always complete.
///
/// The leader's planner records which rows changed since an earlier proposal, so that the sender
/// need not compare them all. This record does not affect equality.
#[derive(Clone, Debug, Default)]
pub struct Rows {
    all: Shared<Vec<Row>>,
    /// Two values with the same number from one leader have equal rows; 0 means unnumbered.
    number: u64,
    changes: Option<RowChanges>,
}

/// The rows that differ from those of an earlier proposal.
#[derive(Clone, Debug)]
struct RowChanges {
    /// The number of the earlier rows.
    since: u64,
    /// The indexes of the changed rows, in ascending order.
    changed: Vec<u32>,
}

impl Rows {
    /// Creates rows with a number that is larger than all earlier ones of the leader's term.
    #[must_use]
    pub const fn numbered(number: u64, all: Shared<Vec<Row>>) -> Self {
        Self {
            all,
            number,
            changes: None,
        }
    }

    /// Records that these rows equal those with number `since`, except at the indexes `changed`, in
    /// ascending order.
    #[must_use]
    pub fn since(self, since: u64, changed: Vec<u32>) -> Self {
        let changes = Some(RowChanges { since, changed });
        Self { changes, ..self }
    }

    /// Returns the indexes of the rows that may differ from `before`, which the same leader made in
    /// the same term. `None` if they are not recorded.
    #[must_use]
    pub fn changed(&self, before: &Self) -> Option<&[u32]> {
        if Shared::ptr_eq(&self.all, &before.all) {
            return Some(&[]);
        }
        let is_base = |changes: &&RowChanges| before.number != 0 && changes.since == before.number;
        let changes = self.changes.as_ref().filter(is_base)?;
        Some(&changes.changed)
    }

    /// Returns the rows for modification, and copies them first if they are shared.
    pub fn to_mut(&mut self) -> &mut Vec<Row> {
        (self.number, self.changes) = (0, None);
        Shared::make_mut(&mut self.all)
    }
}

impl Deref for Rows {
    type Target = [Row];

    fn deref(&self) -> &[Row] {
        &self.all
    }
}

impl From<Vec<Row>> for Rows {
    fn from(rows: Vec<Row>) -> Self {
        Self {
            all: Shared::new(rows),
            ..Self::default()
        }
    }
}

impl FromIterator<Row> for Rows {
    fn from_iter<I: IntoIterator<Item = Row>>(rows: I) -> Self {
        rows.into_iter().collect::<Vec<Row>>().into()
    }
}

impl PartialEq for Rows {
    fn eq(&self, other: &Self) -> bool {
        self.all == other.all
    }
}

impl Eq for Rows {}

impl Hash for Rows {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.all.hash(state);
    }
}
