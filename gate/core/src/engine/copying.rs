//! The copies that a server without a leader receives.

use weir_model::partition::GateId;

use super::state::Engine;
use crate::{
    counter::Counter,
    key::Key,
    message::{Backup, Message, Record},
    time::Time,
};

impl Engine {
    /// Returns true if this server has sent its restored counts to their owners, and has received those of the others.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        (self.ownership.members()).is_none_or(|members| members.is_settled(&self.links))
    }

    pub(super) fn accept_backup(&mut self, from: GateId, message: Backup, now: Time) {
        let Some(members) = self.ownership.members_mut() else {
            return;
        };
        match message {
            Backup::Copy(records) => self.accept_records(Some(from), &records, now),
            Backup::Raise(records) => self.accept_records(None, &records, now),
            Backup::Assign(partitions) => {
                for dropped in members.accept_assignment(from, &partitions, now.monotonic) {
                    self.changes.note(dropped);
                }
            }
            Backup::Fetch(partition) => {
                members.snapshot.note_request(now.monotonic);
                // One of both is empty. A partition that has just moved on is among the copies.
                for table in [&self.counts.elastic, &members.copies.table] {
                    self.links
                        .send_copy(from, Backup::Copy, table, partition, now);
                }
                self.links.send(from, Message::Backup(Backup::Fetched));
            }
            Backup::Fetched => {
                members.snapshot.accept_reply(from);
                self.settle_owners(now);
            }
            Backup::Flush(number) => {
                members.accept_flush(from, number);
                self.settle_owners(now);
            }
            Backup::Flushed(number) => {
                members.barrier.accept_reply(from, number);
                self.settle_owners(now);
            }
        }
    }

    fn accept_records(&mut self, from: Option<GateId>, records: &[Record], now: Time) {
        for record in records {
            self.accept_counter(from, record.key, record.counter, now);
        }
    }

    /// Stores a counter of a message or a file. It can lower a count only if it comes `from` its owner.
    pub(super) fn accept_counter(
        &mut self,
        from: Option<GateId>,
        key: Key,
        counter: Counter,
        now: Time,
    ) {
        let counter = counter.imported(now);
        let is_as_high = |own: Counter| own.raised(counter, now) == own;
        let has_room = match self.ownership.members_mut() {
            Some(members) if !members.owns(key.partition()) => {
                self.counts.shadows.make_room(&mut members.copies.table, 1);
                members.store_copy(from, key, counter, now)
            }
            _ if self.counts.elastic.get(key).is_some_and(is_as_high) => return,
            _ => self.counts.elastic_with_room().raise(key, counter, now),
        };
        self.statistics.keys_refused += u64::from(!has_room);
        self.note_change(key, now);
    }

    /// Holds requests back if this process has not run for a while. Call it before each input.
    pub(super) fn notice_pause(&mut self, now: Time) {
        if let Some(members) = self.ownership.members_mut() {
            members.barrier.notice_pause(&mut self.links, now.monotonic);
        }
    }
}
