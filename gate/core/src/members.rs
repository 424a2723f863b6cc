//! The movement of partitions between servers without a leader.

use alloc::{collections::BTreeSet, vec::Vec};

use weir_model::partition::{GateId, Partition};

use crate::{
    counts::Counts,
    links::Links,
    message::Message,
    owners::{Owners, Phase, Row},
    time::Time,
};

/// One server's view of who counts each partition.
///
/// An old owner sends a partition's counters before any request that it passes on, and links keep the
/// order. So a hand-over needs no pause and loses no count.
#[derive(Debug)]
pub(crate) struct Members {
    me: GateId,
    pub(crate) phase: Phase,
    owners: Owners,
    /// The servers with a link that are not active yet. They are about to take partitions.
    joining: BTreeSet<GateId>,
    /// The hand-over that is not confirmed yet. One at a time leaves the link free for requests.
    moving: Option<(Partition, Row)>,
}

impl Members {
    pub(crate) fn new(me: GateId) -> Self {
        Self {
            me,
            phase: Phase::Joining,
            owners: Owners::new(),
            joining: BTreeSet::new(),
            moving: None,
        }
    }

    /// Sends all rows on a new link.
    pub(crate) fn link(&mut self, member: GateId, links: &mut Links) {
        self.joining.insert(member);
        let (phase, rows) = (self.phase, self.owners.rows().collect());
        links.send(
            member,
            Message::Status {
                phase,
                rows,
                has_lease: false,
            },
        );
    }

    pub(crate) fn unlink(&mut self, member: GateId) {
        self.joining.remove(&member);
        self.owners.set_active(member, false);
        self.moving.take_if(|(_, row)| row.owner == member);
    }

    pub(crate) fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.owners.set_active(self.me, phase == Phase::Active);
    }

    /// Returns true if no other server can take a partition of this one, now or when it has joined.
    pub(crate) fn has_left(&self) -> bool {
        let awaits_taker = !self.joining.is_empty() && Partition::all().any(|one| self.owns(one));
        self.phase == Phase::Leaving
            && self.moving.is_none()
            && self.next_move().is_none()
            && !awaits_taker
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
            if row.owner != self.me {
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

    /// Becomes the owner of a partition whose counters have arrived.
    pub(crate) fn accept_hand_over(&mut self, partition: Partition, row: Row, links: &mut Links) {
        self.owners.accept(partition, row);
        // Another move makes this row greater than any that this server has received.
        let row = self.owners.pass(partition, self.me);
        links.announce(self.phase, false, &[(partition, row)]);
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
        let owner = owner.filter(|&owner| owner == self.me || links.has(owner));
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

    /// Takes partitions without a reachable owner, and starts the next hand-over. The counters of a partition that
    /// another server has taken become debts.
    pub(crate) fn settle(&mut self, counts: &mut Counts, links: &mut Links, now: Time) {
        let mut taken = Vec::new();
        for partition in Partition::all()
            .filter(|&one| !self.owns(one))
            .collect::<Vec<_>>()
        {
            if self.responsible(partition, links) == Some(self.me) {
                if self.owners.row(partition).is_some() {
                    counts.slots.await_renewals(partition, now.monotonic);
                }
                taken.push((partition, self.owners.take(partition, self.me)));
            } else if counts.elastic.has_counters(partition) {
                for (key, counter) in counts.elastic.take(partition, now) {
                    counts.debts.merge(key, counter, now);
                }
            }
        }
        if !taken.is_empty() {
            links.announce(self.phase, false, &taken);
        }
        if self.moving.is_none()
            && let Some((partition, to)) = self.next_move()
        {
            let row = self.owners.pass(partition, to);
            self.moving = Some((partition, row));
            links.send_slots(to, &counts.slots.take(partition), 0);
            let counters = counts.elastic.take(partition, now);
            links.send_counters(to, counters, Some((partition, row)));
        }
    }
}
