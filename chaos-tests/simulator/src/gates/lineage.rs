//! The descent of partition tables from term to term, to tell when a committed change is lost, and why.

use std::collections::{BTreeMap, BTreeSet};

use weir_model::{NodeId, Term, partition::Version};

/// The tables that leaders have received, and the daemons that have stored them.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    /// The newest table that each term's leader received before it began.
    received: BTreeMap<Term, Version>,
    /// The newest table that each daemon, given by host and number, has received as a voter.
    stored: BTreeMap<(usize, u64), Version>,
    /// The hosts that an operator has removed at some time.
    pub(crate) removed: BTreeSet<NodeId>,
}

impl Lineage {
    /// Records a table that a new leader receives from ZooKeeper or with a promise.
    pub(crate) fn record_received(&mut self, term: Term, table: Version) {
        let newest = self.received.entry(term).or_default();
        *newest = table.max(*newest);
    }

    pub(crate) fn record_stored(&mut self, host: usize, daemon: u64, table: Version) {
        let newest = self.stored.entry((host, daemon)).or_default();
        *newest = table.max(*newest);
    }

    /// Returns true if the leaders up to that of `table` had the means to keep `change`.
    pub(super) fn has_kept(&self, mut table: Version, change: Version) -> bool {
        while table.term > change.term {
            let received = self.received.get(&table.term).copied();
            table = received
                .filter(|base| base.term < table.term)
                .unwrap_or_default();
        }
        table >= change
    }

    /// Returns true if a voter with the change has ended, which is needed to lose it.
    pub(super) fn has_lost_voter(
        &self,
        change: Version,
        runs: impl Fn(usize, u64) -> bool,
    ) -> bool {
        let mut stored = self.stored.iter();
        stored.any(|(&(host, daemon), &table)| table >= change && !runs(host, daemon))
    }
}
