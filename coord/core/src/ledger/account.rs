//! Unanswered proposals to one node.

use alloc::{collections::VecDeque, vec::Vec};

use weir_model::{Generation, Nanos, Scale};

use super::page::Entry;
use crate::slots::LimitSlot;

/// Maximum number of unanswered proposals to one node. Beyond it the oldest two are merged. The
/// entries that this replaces count until the next acknowledgement.
const MAX_UNANSWERED: usize = 16;

/// The proposed entry of one limit for one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Change {
    /// The limit.
    pub limit: LimitSlot,
    /// The proposed entry.
    pub entry: Entry,
}

/// A proposal to one node. Limits that it does not list stay as in the previous proposal.
#[derive(Clone, Debug, Hash)]
pub(super) struct Batch {
    pub(super) generation: Generation,
    /// Ordered by slot of the limit.
    pub(super) changes: Vec<Change>,
}

impl Batch {
    fn find(&self, limit: LimitSlot) -> Result<usize, usize> {
        self.changes
            .binary_search_by_key(&limit, |change| change.limit)
    }
}

/// The ledger's record of one node.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Account {
    /// The end of the last lease; `None` if there is none.
    pub(super) lease_end: Option<Nanos>,
    /// Unanswered proposals, oldest first.
    unanswered: VecDeque<Batch>,
}

impl Account {
    /// Adds a proposal. Returns the entries that a merge has replaced by later ones.
    pub(super) fn push(&mut self, batch: Batch) -> Vec<Change> {
        self.unanswered.push_back(batch);
        if self.unanswered.len() <= MAX_UNANSWERED {
            return Vec::new();
        }
        let oldest = self.unanswered.pop_front();
        let (Some(oldest), Some(next)) = (oldest, self.unanswered.front_mut()) else {
            return Vec::new();
        };
        let (replaced, mut kept): (Vec<_>, Vec<_>) =
            (oldest.changes.into_iter()).partition(|change| next.find(change.limit).is_ok());
        kept.append(&mut next.changes);
        kept.sort_unstable_by_key(|change| change.limit);
        next.changes = kept;
        replaced
    }

    /// Removes and returns the proposals up to this one, oldest first. There are none if it was
    /// merged into a later one, or had no rows.
    pub(super) fn answered(&mut self, generation: Generation) -> Vec<Batch> {
        let mut batches = self.unanswered.iter();
        let found = batches.position(|batch| batch.generation == generation);
        found.map_or_else(Vec::new, |last| self.unanswered.drain(..=last).collect())
    }

    /// Removes all proposals.
    pub(super) fn clear(&mut self) {
        self.unanswered.clear();
    }

    /// Removes the entries of one limit.
    pub(super) fn forget(&mut self, limit: LimitSlot) {
        for batch in &mut self.unanswered {
            if let Ok(found) = batch.find(limit) {
                batch.changes.remove(found);
            }
        }
    }

    /// Returns the unanswered entries of one limit, oldest first.
    fn entries(&self, limit: LimitSlot) -> impl Iterator<Item = Entry> {
        self.unanswered.iter().filter_map(move |batch| {
            let found = batch.find(limit).ok()?;
            Some(batch.changes[found].entry)
        })
    }

    /// Returns the maximum of the unanswered entries of one limit.
    pub(super) fn most(&self, limit: LimitSlot) -> Entry {
        self.entries(limit).fold(Entry::default(), Entry::max)
    }

    /// Returns every unanswered entry.
    pub(super) fn entries_mut(&mut self) -> impl Iterator<Item = &mut Change> {
        let batches = self.unanswered.iter_mut();
        batches.flat_map(|batch| batch.changes.iter_mut())
    }

    /// Converts the entries of a limit to other units.
    pub(super) fn rescale(&mut self, limit: LimitSlot, from: Scale, to: Scale) {
        for batch in &mut self.unanswered {
            if let Ok(found) = batch.find(limit) {
                let entry = &mut batch.changes[found].entry;
                *entry = entry.rescaled(from, to);
            }
        }
    }
}
