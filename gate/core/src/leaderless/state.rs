//! The movement of partitions between servers without a leader.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

use weir_model::partition::{GateId, Partition};

use super::{backups::Backups, barrier::Barrier, copies::Copies, snapshot::Snapshot};
use crate::{
    counts::Counts,
    links::{COPY_BUDGET, Links},
    message::{Backup, Message},
    owners::{Owners, Phase, Row},
    table::Table,
    time::Time,
};

/// One server's view of who counts each partition.
///
/// An old owner sends a partition's counters before any request that it passes on, and links keep the
/// order. So a hand-over needs no pause and loses no count.
///
/// Invariant: after [`Self::settle`], the counters of a partition are in `Counts::elastic` if this server owns it,
/// and in `copies` otherwise.
#[derive(Debug)]
pub(crate) struct Leaderless {
    me: GateId,
    phase: Phase,
    pub(super) owners: Owners,
    /// The servers with a link that are not active yet. They are about to take partitions.
    joining: BTreeSet<GateId>,
    /// The hand-over that is not confirmed yet. One at a time leaves the link free for requests.
    moving: Option<(Partition, Row)>,
    /// The partitions whose links broke during the hand-over. This server takes them back.
    interrupted: BTreeSet<Partition>,
    pub(crate) backups: Backups,
    pub(crate) copies: Copies,
    pub(crate) barrier: Barrier,
    pub(crate) snapshot: Snapshot,
    /// The [`Backup::Flush`] of each server that waits for a reply.
    pub(super) flushes: BTreeMap<GateId, u64>,
    /// The part of [`COPY_BUDGET`] that is left in this tick.
    pub(super) copy_budget: usize,
}

impl Leaderless {
    pub(crate) fn new(me: GateId, max_keys: usize) -> Self {
        Self {
            me,
            phase: Phase::Joining,
            owners: Owners::new(),
            joining: BTreeSet::new(),
            moving: None,
            interrupted: BTreeSet::new(),
            backups: Backups::new(),
            copies: Copies::new(max_keys),
            barrier: Barrier::default(),
            snapshot: Snapshot::default(),
            flushes: BTreeMap::new(),
            copy_budget: COPY_BUDGET,
        }
    }

    /// Returns the phase for the other servers. One that they have given up joins anew, so that it receives no
    /// partition before it can count.
    pub(crate) fn phase(&self) -> Phase {
        match self.phase {
            Phase::Active if self.barrier.is_rejoining() => Phase::Joining,
            phase => phase,
        }
    }

    /// Sends all rows on a new link.
    pub(crate) fn link(&mut self, member: GateId, links: &mut Links) {
        self.joining.insert(member);
        let (phase, rows) = (self.phase(), self.owners.rows().collect());
        links.send(
            member,
            Message::Status {
                phase,
                rows,
                has_lease: false,
            },
        );
        self.barrier.link(member, links);
    }

    pub(crate) fn unlink(&mut self, member: GateId, links: &mut Links) {
        self.joining.remove(&member);
        self.owners.set_active(member, false);
        self.backups.unlink(member);
        self.barrier.unlink(member);
        self.snapshot.unlink(member);
        self.flushes.remove(&member);
        if let Some((partition, _)) = self.moving.take_if(|(_, row)| row.owner == member) {
            self.interrupted.insert(partition);
        }
        // The server's last rows may not have reached those that have to take its partitions.
        let rows = self.owners.rows().filter(|(partition, row)| {
            row.owner == member && !self.interrupted.contains(partition)
        });
        links.announce(self.phase(), false, &rows.collect::<Vec<_>>());
    }

    pub(crate) fn enter(&mut self, phase: Phase, has_file: bool) {
        if phase == Phase::Leaving && has_file {
            let missing = Partition::all().filter(|&one| !self.has_current_counts(one));
            self.snapshot.begin(missing.collect());
        }
        self.phase = phase;
        self.owners.set_active(self.me, phase == Phase::Active);
    }

    /// Returns true if no other server can take a partition of this one, now or when it has joined, and no
    /// counts are on their way.
    pub(crate) fn has_left(&self, links: &Links, now: Duration) -> bool {
        let awaits_taker = !self.joining.is_empty() && Partition::all().any(|one| self.owns(one));
        self.phase == Phase::Leaving
            && self.moving.is_none()
            && self.next_move().is_none()
            && !awaits_taker
            && self.is_settled(links)
            && self.snapshot.is_over(now)
    }

    /// Stores another server's status. Returns true if partitions may have to move.
    pub(crate) fn accept_status(
        &mut self,
        from: GateId,
        phase: Phase,
        rows: &[(Partition, Row)],
    ) -> bool {
        for &(partition, row) in rows {
            // Only a hand-over brings the counters, so no row makes this server an owner.
            if row.owner != self.me && Some(row) > self.owners.row(partition) {
                if row.moves == 0 || row.epoch != self.epoch(partition) {
                    self.copies.mark_unsent(partition);
                }
                self.interrupted.remove(&partition);
                self.owners.accept(partition, row);
            }
            self.moving
                .take_if(|(moved, sent)| *moved == partition && row >= *sent);
        }
        if phase != Phase::Joining {
            self.joining.remove(&from);
        }
        self.owners.set_active(from, phase == Phase::Active) || !rows.is_empty()
    }

    /// Becomes the owner of a partition whose counters have arrived. The last owner is its backup for now.
    pub(crate) fn accept_hand_over(
        &mut self,
        from: GateId,
        partition: Partition,
        row: Row,
        links: &mut Links,
    ) {
        let has_same_counts =
            links.has(from) && !self.owns(partition) && !self.copies.unsent.contains(&partition);
        self.backups.set(partition, has_same_counts.then_some(from));
        self.owners.accept(partition, row);
        // Another move makes this row greater than any that this server has received.
        let row = self.owners.pass(partition, self.me);
        links.announce(self.phase(), false, &[(partition, row)]);
    }

    /// Returns the epoch of a partition, whoever owns it.
    pub(crate) fn epoch(&self, partition: Partition) -> u64 {
        self.owners.row(partition).map_or(0, |row| row.epoch)
    }

    pub(crate) fn owns(&self, partition: Partition) -> bool {
        self.owners.owner(partition) == Some(self.me)
    }

    /// Returns the owner of a partition if it is reachable, or else the member that has to take it.
    fn responsible(&self, partition: Partition, links: &Links) -> Option<GateId> {
        let owner = self.owners.owner(partition);
        let owner = owner.filter(|&owner| links.reaches(owner));
        owner.or(self.owners.preferred(partition))
    }

    /// Returns the other server that receives a partition's messages.
    pub(crate) fn route(&self, partition: Partition, links: &Links) -> Option<GateId> {
        self.responsible(partition, links)
            .filter(|&member| member != self.me)
    }

    /// Returns a partition of this server that belongs to another one.
    fn next_move(&self) -> Option<(Partition, GateId)> {
        let owned = Partition::all().filter(|&partition| self.owns(partition));
        let mut preferred = owned.filter_map(|one| Some((one, self.owners.preferred(one)?)));
        preferred.find(|&(_, member)| member != self.me)
    }

    /// Takes partitions without a reachable owner, sends the whole copies that are due, and starts the next hand-over.
    /// Returns the number of counters that found no room.
    pub(crate) fn settle(&mut self, counts: &mut Counts, links: &mut Links, now: Time) -> u64 {
        if self.barrier.follows_pause() {
            // An assignment may have waited in a link since the pause began.
            Partition::all().for_each(|partition| self.copies.set_current(partition, false));
        }
        self.barrier.try_open(&self.owners, links, now.monotonic);
        if !self.barrier.follows_pause() {
            self.take_orphans(counts, links, now.monotonic);
        }
        let lost = Partition::all()
            .map(|partition| self.place_counters(partition, counts, links, now))
            .sum();
        self.send_to_owners(links, now);
        let keys = counts.elastic.len() + self.copies.table.len();
        self.snapshot.ask_next(keys, &self.owners, links);
        if self.barrier.is_open() {
            self.start_hand_over(counts, links, now);
            self.start_backups(&counts.elastic, links, now);
        }
        lost
    }

    /// Panics if an invariant is broken.
    pub(crate) fn check_invariants(&self, owned: &Table) {
        self.copies.table.check_invariants();
        for partition in Partition::all() {
            let wrong = if self.owns(partition) {
                &self.copies.table
            } else {
                owned
            };
            assert!(
                !wrong.has_counters(partition),
                "{partition:?} has counters in the wrong table"
            );
        }
    }

    fn take_orphans(&mut self, counts: &mut Counts, links: &mut Links, now: Duration) {
        let mut taken = Vec::new();
        for partition in Partition::all() {
            let is_due = self.interrupted.remove(&partition)
                || self.responsible(partition, links) == Some(self.me);
            if is_due && !self.owns(partition) {
                if self.owners.row(partition).is_some() {
                    counts.slots.await_renewals(partition, now);
                }
                taken.push((partition, self.owners.take(partition, self.me)));
            }
        }
        if !taken.is_empty() {
            links.announce(self.phase(), false, &taken);
            self.barrier
                .close(taken.iter().map(|&(partition, _)| partition), links, now);
        }
    }

    /// Moves the counters of a partition that this server has gained or lost to the right table. Returns the number
    /// of those that found no room.
    fn place_counters(
        &mut self,
        partition: Partition,
        counts: &mut Counts,
        links: &Links,
        now: Time,
    ) -> u64 {
        if self.owns(partition) {
            self.copies.unsent.remove(&partition);
            if self.barrier.is_open() {
                self.copies.set_current(partition, false);
            }
            return counts.shadows.transfer(
                partition,
                &mut self.copies.table,
                &mut counts.elastic,
                now,
            );
        }
        self.backups.set(partition, None);
        if !counts.elastic.has_counters(partition) {
            return 0;
        }
        if self
            .route(partition, links)
            .is_some_and(|owner| !links.has(owner))
        {
            // That owner has begun at zero, so all these counts are debts.
            let counters = counts.elastic.take(partition, now).into_iter();
            return counters
                .map(|(key, counter)| u64::from(!counts.debts.merge(key, counter, now)))
                .sum();
        }
        self.copies.unsent.insert(partition);
        counts
            .shadows
            .transfer(partition, &mut counts.elastic, &mut self.copies.table, now)
    }

    /// Makes the next owner the backup, and then passes the partition to it. This server keeps a copy.
    fn start_hand_over(&mut self, counts: &mut Counts, links: &mut Links, now: Time) {
        let Some((partition, to)) = self.next_move().filter(|_| self.moving.is_none()) else {
            return;
        };
        self.backups.send_changes(&counts.elastic, links, now);
        let mut counters = Vec::new();
        if !links.has(to) {
            counters = counts.elastic.take(partition, now);
        } else if self.backups.of(partition) != Some(to) {
            links.send_copy(to, Backup::Copy, &counts.elastic, partition, now);
        }
        self.backups.set(partition, None);
        counts
            .shadows
            .transfer(partition, &mut counts.elastic, &mut self.copies.table, now);
        self.copies.set_current(partition, links.has(to));
        let row = self.owners.pass(partition, to);
        self.moving = Some((partition, row));
        links.send_slots(to, &counts.slots.take(partition), 0);
        links.send_counters(to, counters, Some((partition, row)));
    }
}
