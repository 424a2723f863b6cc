//! Changes of the register, by proposal.

use alloc::{collections::VecDeque, vec::Vec};

use weir_model::Generation;

use crate::slots::{LimitSlot, NodeSlot};

/// Maximum number of proposals in the log. For a voter that is further behind, the whole ledger is
/// searched.
const MAX_PROPOSALS: usize = 8;

/// The entries that changed with each recent proposal. They are hints: the entry in the ledger has
/// the generation of its latest change.
#[derive(Clone, Debug, Default)]
pub(super) struct ChangeLog {
    proposals: VecDeque<(Generation, Vec<(NodeSlot, LimitSlot)>)>,
    /// The generation up to which the log may be incomplete.
    forgotten: Generation,
}

impl ChangeLog {
    /// Adds a change that appears in the register of the next proposal.
    pub(super) fn add(&mut self, next: Generation, node: NodeSlot, limit: LimitSlot) {
        match self.proposals.back_mut() {
            Some((generation, entries)) if *generation == next => entries.push((node, limit)),
            _ => self.proposals.push_back((next, [(node, limit)].into())),
        }
        if self.proposals.len() > MAX_PROPOSALS
            && let Some((generation, _)) = self.proposals.pop_front()
        {
            self.forgotten = generation;
        }
    }

    /// Clears the log, because too many entries change with the next proposal.
    pub(super) fn forget(&mut self, next: Generation) {
        self.proposals.clear();
        self.forgotten = next;
    }

    /// Returns the entries that changed after `base`, by generation; `None` if the log does not go
    /// back that far.
    pub(super) fn since(
        &self,
        base: Generation,
    ) -> Option<impl Iterator<Item = (Generation, &[(NodeSlot, LimitSlot)])>> {
        let proposals = self.proposals.iter();
        let later = proposals.filter(move |(generation, _)| *generation > base);
        let later = later.map(|(generation, entries)| (*generation, entries.as_slice()));
        (base >= self.forgotten).then_some(later)
    }
}
