//! Rule 13: the table that a gate without a lease follows for elastic limits.
//!
//! Gates send their tables to those without a lease. Such a table grants nothing: roles, and with them all strict
//! counters, marks and copies, follow only the leader's messages.

use alloc::{collections::BTreeMap, vec::Vec};

use weir_model::{
    message::Shared,
    partition::{Partition, StoreId, Table},
};

use crate::{
    counts::Counts,
    links::{COPY_BUDGET, Links, Output},
    message::{MAX_COUNTERS_PER_MESSAGE, Message, Record, Recovered},
    time::Time,
};

/// A table of another gate or of the file, which is newer than the last one of the leader.
#[derive(Debug, Default)]
pub(super) struct Followed {
    pub(super) table: Option<Shared<Table>>,
    /// The partitions with a gap whose owners have received this gate's counters, and the epochs of these owners.
    filled: BTreeMap<Partition, u64>,
}

impl Followed {
    /// Sends the elastic counters of this gate's file to the owners that have begun without them. No message is
    /// marked as the last one, so the gap stays open for strict limits.
    pub(super) fn fill_gaps(
        &mut self,
        store: StoreId,
        counts: &Counts,
        links: &mut Links,
        now: Time,
    ) {
        let mut budget = COPY_BUDGET;
        for &(partition, ref row) in self.table.iter().flat_map(|table| &table.rows) {
            let owner = links.peers.get(&row.owner.id);
            let has_row = owner.is_some_and(|owner| owner.received_table >= Some(row.version));
            let is_due = budget > 0 && has_row && row.awaits(store);
            if !is_due || self.filled.insert(partition, row.epoch) == Some(row.epoch) {
                continue;
            }
            let counters = counts.elastic.counters(partition);
            let records =
                Vec::from_iter(counters.map(|(key, one)| Record::elastic(key, Some(one), now)));
            budget = budget.saturating_sub(records.len());
            for records in records.chunks(MAX_COUNTERS_PER_MESSAGE) {
                let part = Recovered {
                    partition,
                    store,
                    number: 0,
                    is_last: false,
                    records: records.to_vec(),
                };
                links.send(row.owner.id, Message::Recovered(part));
            }
        }
    }
}

/// Sends a table to the gates without a lease that have not received it yet.
pub(super) fn spread(table: &Table, links: &mut Links) {
    let mut shared = None;
    for (&gate, peer) in &mut links.peers {
        if peer.lacks_lease() && peer.sent_table.replace(table.position()) != Some(table.position())
        {
            let shared = shared.get_or_insert_with(|| Shared::new(table.clone()));
            (links.outputs).push(Output::Send(gate, Message::Table(shared.clone())));
        }
    }
}
