//! The flow of copies: from owners to their backups, and to owners that may lack counts.

use alloc::vec::Vec;
use core::time::Duration;

use weir_model::partition::{GateId, Partition};

use super::state::Leaderless;
use crate::{
    counter::Counter,
    key::Key,
    links::{COPY_BUDGET, Links},
    message::{Backup, Message},
    table::Table,
    time::Time,
};

impl Leaderless {
    /// Sends the changes of the last tick.
    pub(crate) fn tick(&mut self, owned: &Table, links: &mut Links, now: Time) {
        self.copy_budget = COPY_BUDGET;
        self.backups.send_changes(owned, links, now);
        self.backups.announce(links);
        self.copies.table.sweep(now);
    }

    /// Returns the server that should have a partition's copy: the first in its order that is not the owner.
    pub(crate) fn backup(&self, partition: Partition) -> Option<GateId> {
        let owner = self.owners.owner(partition)?;
        self.owners.first_except(partition, owner)
    }

    /// Returns true if this server's counts of a partition lack at most the last tick.
    pub(crate) fn has_current_counts(&self, partition: Partition) -> bool {
        let is_counting = self.owns(partition) && !self.barrier.is_closed_for(partition);
        is_counting || (self.copies.is_current(partition) && !self.barrier.follows_pause())
    }

    /// Returns the number of servers that decide a partition's requests while its owner does not.
    pub(crate) fn stand_ins(&self, partition: Partition, links: &Links) -> u64 {
        let is_linked = self
            .owners
            .owner(partition)
            .is_some_and(|owner| links.has(owner));
        links.peers.len() as u64 + u64::from(!is_linked)
    }

    /// Returns true if no counts are on their way between this server and an owner.
    pub(crate) fn is_settled(&self, links: &Links) -> bool {
        self.barrier.is_open() && self.next_unsent(links).is_none()
    }

    /// Stores a counter of another owner. `from` is the sender of a [`Backup::Copy`]. Returns false if there is no room.
    pub(crate) fn store_copy(
        &mut self,
        from: Option<GateId>,
        key: Key,
        counter: Counter,
        now: Time,
    ) -> bool {
        let is_from_owner = from.is_some() && from == self.owners.owner(key.partition());
        self.copies.store(key, counter, is_from_owner, now)
    }

    /// Handles [`Backup::Assign`]. Returns the keys of the copies that it has dropped.
    pub(crate) fn accept_assignment(
        &mut self,
        from: GateId,
        assigned: &[Partition],
        now: Duration,
    ) -> Vec<Key> {
        let mut dropped = Vec::new();
        for partition in Partition::all().filter(|&one| self.owners.owner(one) == Some(from)) {
            if assigned.binary_search(&partition).is_ok() {
                self.copies.set_current(partition, true);
            } else if self.copies.dismiss(partition, now) && dropped.len() < COPY_BUDGET {
                dropped.extend(self.copies.table.counters(partition).map(|(key, _)| key));
                self.copies.table.clear(partition);
            }
        }
        dropped
    }

    pub(crate) fn accept_flush(&mut self, from: GateId, number: u64) {
        self.flushes.insert(from, number);
    }

    /// Replies to the flushes of the servers that have all counts of this one.
    pub(crate) fn reply_to_flushes(&mut self, links: &mut Links) {
        let is_served = |&member: &GateId, _: &mut u64| {
            let mut unsent = self.copies.unsent.iter();
            unsent.all(|&partition| self.owners.owner(partition) != Some(member))
        };
        for (member, number) in self.flushes.extract_if(.., is_served) {
            links.send(member, Message::Backup(Backup::Flushed(number)));
        }
    }

    fn next_unsent(&self, links: &Links) -> Option<(Partition, GateId)> {
        let unsent = self.copies.unsent.iter();
        let mut owners = unsent.filter_map(|&one| Some((one, self.owners.owner(one)?)));
        owners.find(|&(_, owner)| links.has(owner))
    }

    pub(super) fn send_to_owners(&mut self, links: &mut Links, now: Time) {
        while self.copy_budget > 0
            && let Some((partition, owner)) = self.next_unsent(links)
        {
            let sent = links.send_copy(owner, Backup::Raise, &self.copies.table, partition, now);
            self.copy_budget = self.copy_budget.saturating_sub(sent);
            self.copies.unsent.remove(&partition);
        }
    }

    /// Sends all counters to new backups. An earlier backup receives the changes until then.
    pub(super) fn start_backups(&mut self, owned: &Table, links: &mut Links, now: Time) {
        let mut has_started = false;
        for partition in Partition::all() {
            if self.copy_budget > 0
                && self.owns(partition)
                && let Some(backup) = self.backup(partition)
                && self.backups.of(partition) != Some(backup)
            {
                self.backups.send_changes(owned, links, now);
                let sent = links.send_copy(backup, Backup::Copy, owned, partition, now);
                self.copy_budget = self.copy_budget.saturating_sub(sent);
                self.backups.set(partition, Some(backup));
                has_started = true;
            }
        }
        if has_started {
            self.backups.announce(links);
        }
    }
}
