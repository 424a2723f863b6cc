//! Rule 18, *new fleets*: a leader without a table continues the one in the gates' files.
//!
//! The gates' table has the seed of the keys, and names the files that have each partition's counters. Its versions
//! and hosts may mean nothing in this fleet, so every row is made anew.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use weir_model::{
    message::Shared,
    partition::{Gap, Gate, Row, StoreId, Table, TableOrigin, Version},
};

use super::rows;

/// Maximum number of different seeds among the offered tables. Further ones are ignored.
const MAX_SEEDS: usize = 8;
/// The time in which the hosts of an earlier fleet may join with their counters. Then only members are awaited.
const MAX_WAIT_S: u64 = 3_600;

/// The tables that gates have offered: for each seed the newest one, and the files that have this seed.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Offers(BTreeMap<[u64; 2], (Shared<Table>, BTreeSet<StoreId>)>);

impl Offers {
    pub(super) fn record(&mut self, table: &Shared<Table>, store: StoreId) {
        if self.0.len() < MAX_SEEDS || self.0.contains_key(&table.seed) {
            let first = || (table.clone(), BTreeSet::new());
            let (newest, files) = self.0.entry(table.seed).or_insert_with(first);
            if newest.position() < table.position() {
                *newest = table.clone();
            }
            files.insert(store);
        }
    }

    /// Returns the newest table with the seed that most files have.
    pub(super) fn best(&self) -> Option<&Table> {
        let offers = self.0.values();
        let best = offers.max_by_key(|(table, files)| (files.len(), table.position()));
        best.map(|(table, _)| &**table)
    }
}

/// Returns the first table of a new fleet. `holder` returns the running gate with a file. `spare` gets the
/// partitions whose files no such gate has.
pub(super) fn continued(
    earlier: &Table,
    version: Version,
    holder: impl Fn(StoreId) -> Option<Gate>,
    spare: Gate,
    unix_s: u64,
) -> Table {
    let since_s = unix_s.max(earlier.origin.since_s.saturating_add(1));
    let mut table = Table {
        version,
        origin: TableOrigin {
            since_s,
            source: earlier.position(),
        },
        // The revisions of portions may begin anew too.
        portion: None,
        ..earlier.clone()
    };
    for (_, row) in &mut table.rows {
        let holders = row.holders();
        let owner = holders.iter().find_map(|&(_, store)| holder(store));
        *row = rows::appointed(row, owner.unwrap_or(spare));
        row.version = version;
        if owner.is_none() {
            let until_s = since_s;
            rows::add_gap(row, Gap { holders, until_s });
        }
    }
    table
}

/// Returns true if a table of the earlier fleet is newer than the one that `table` has continued.
pub(super) fn is_overlooked(earlier: &Table, table: &Table) -> bool {
    earlier.seed == table.seed
        && earlier.origin.since_s < table.origin.since_s
        && earlier.position() > table.origin.source
}

/// Lets the rows await the files that an [overlooked](is_overlooked) table names, in place of those of the older
/// one. The gate with the file `sender` has offered it, and has no table of this fleet yet. `has_joined` is true
/// for the files of the other gates. No row may be moving.
pub(super) fn catch_up(
    table: &mut Table,
    earlier: &Table,
    sender: StoreId,
    has_joined: impl Fn(StoreId) -> bool,
) {
    let TableOrigin { since_s, source } = table.origin;
    table.origin.source = earlier.position();
    table.version.change += 1;
    for ((_, row), (_, then)) in table.rows.iter_mut().zip(&earlier.rows) {
        if (earlier.origin.since_s, then.version) <= source {
            continue;
        }
        let last = Gap {
            holders: then.holders(),
            until_s: since_s,
        };
        let missing = then.gaps.iter().cloned().chain([last]);
        let missing = missing.filter_map(|gap| still_missing(gap, row, sender, &has_joined));
        let mut gaps: Vec<_> = missing.collect();
        gaps.extend(row.gaps.drain(..).filter(|gap| gap.until_s > since_s));
        gaps.into_iter().for_each(|gap| rows::add_gap(row, gap));
        row.version = table.version;
    }
}

/// Returns a gap of the earlier fleet, unless the row has its counters already.
fn still_missing(
    mut gap: Gap,
    row: &Row,
    sender: StoreId,
    has_joined: impl Fn(StoreId) -> bool,
) -> Option<Gap> {
    if gap.is_closed_by(sender) {
        gap.holders.retain(|&(_, store)| store == sender);
        return Some(gap);
    }
    let is_merged = |&(_, store): &(_, StoreId)| has_joined(store) && !row.awaits(store);
    (!gap.holders.iter().any(is_merged)).then_some(gap)
}

/// Returns true if a gap stems from the earlier fleet, and its hosts still have time to become members.
pub(super) fn is_awaited(gap: &Gap, origin: TableOrigin, unix_s: u64) -> bool {
    (1..=origin.since_s).contains(&gap.until_s)
        && unix_s < origin.since_s.saturating_add(MAX_WAIT_S)
}
