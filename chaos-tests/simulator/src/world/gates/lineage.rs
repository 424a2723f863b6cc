//! The descent of partition tables from term to term, to tell when a committed change is lost, and why.

use std::collections::{BTreeMap, BTreeSet};

use weir_model::{
    Nanos, NodeId, Term,
    partition::{Table, Version},
};

/// The tables that leaders have received, and the daemons that have stored them.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    /// The newest table that each term's leader received before it began.
    received: BTreeMap<Term, Version>,
    /// The seed of the table that each term's leader found in ZooKeeper.
    seeds: BTreeMap<Term, [u64; 2]>,
    /// The newest table that each daemon, given by host and number, has received as a voter.
    stored: BTreeMap<(usize, u64), Version>,
    /// The time at which each term's leader took over.
    pub(super) taken_over_at: BTreeMap<Term, Nanos>,
    /// The seeds and origins of the tables that were made beside the fleet's own, in an empty ZooKeeper.
    pub(super) second_fleets: BTreeSet<([u64; 2], u64)>,
    /// The hosts that an operator has removed at some time.
    pub(crate) removed: BTreeSet<NodeId>,
}

impl Lineage {
    /// Records the table in ZooKeeper at the start of a term. A repair may use the number of a term that never began.
    pub(crate) fn record_take_over(&mut self, term: Term, table: Option<&Table>, now: Nanos) {
        self.received
            .insert(term, table.map(|table| table.version).unwrap_or_default());
        self.seeds.extend(table.map(|table| (term, table.seed)));
        self.taken_over_at.insert(term, now);
    }

    /// Records the table that a gate offers to a new leader. A leader without a table makes all rows anew, and
    /// one with another seed cannot tell the offer from that of another fleet.
    pub(crate) fn record_offered(&mut self, term: Term, table: &Table) {
        let has_table = self.received.get(&term) > Some(&Version::default());
        let has_same_seed = self.seeds.get(&term).is_none_or(|seed| *seed == table.seed);
        if has_table && has_same_seed && table.version.term < term {
            self.record_received(term, table.version);
        }
    }

    /// Records a table that a new leader receives with a promise.
    pub(crate) fn record_received(&mut self, term: Term, table: Version) {
        let newest = self.received.entry(term).or_default();
        *newest = table.max(*newest);
    }

    pub(crate) fn record_stored(&mut self, host: usize, daemon: u64, table: Version) {
        let newest = self.stored.entry((host, daemon)).or_default();
        *newest = table.max(*newest);
    }

    pub(super) fn is_of_second_fleet(&self, table: &Table) -> bool {
        (self.second_fleets).contains(&(table.seed, table.origin.since_s))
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
