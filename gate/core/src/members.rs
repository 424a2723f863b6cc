//! The linked servers, and the movement of partitions between them.

use alloc::{collections::BTreeMap, vec::Vec};
use core::num::NonZeroU32;

use crate::{
    Block, Charge, Counter, Key, MAX_COUNTERS_PER_MESSAGE, Member, Message, Output, Partition,
    Phase, Row, Time,
    owners::Owners,
    peer::{Peer, Pending},
    table::Table,
};

/// Maximum number of servers that send one request. After that it has no owner.
const MAX_HOPS: u8 = 3;

/// One server's view of all servers: who is reachable, and who counts each partition.
///
/// An old owner sends a partition's counters before any request that it passes on, and links keep the
/// order. So a hand-over needs no pause and loses no count. Counters of a partition that this server
/// does not own are debts, which it sends to the owner.
#[derive(Debug)]
pub(crate) struct Members {
    me: Member,
    phase: Phase,
    owners: Owners,
    peers: BTreeMap<Member, Peer>,
    /// The hand-over that is not confirmed yet. One at a time leaves the link free for requests.
    moving: Option<(Partition, Row)>,
    outputs: Vec<Output>,
}

impl Members {
    pub(crate) fn new(me: Member) -> Self {
        Self {
            me,
            phase: Phase::Joining,
            owners: Owners::new(),
            peers: BTreeMap::new(),
            moving: None,
            outputs: Vec::new(),
        }
    }

    pub(crate) const fn phase(&self) -> Phase {
        self.phase
    }

    pub(crate) fn servers(&self) -> NonZeroU32 {
        NonZeroU32::MIN.saturating_add(u32::try_from(self.peers.len()).unwrap_or(u32::MAX))
    }

    pub(crate) fn peer(&self, member: Member) -> Option<&Peer> {
        self.peers.get(&member)
    }

    pub(crate) fn peer_mut(&mut self, member: Member) -> Option<&mut Peer> {
        self.peers.get_mut(&member)
    }

    /// Removes an open request. Returns it with the server that has it.
    pub(crate) fn remove_request(&mut self, id: u64) -> Option<(Member, Pending)> {
        let mut peers = self.peers.iter_mut();
        peers.find_map(|(&member, peer)| Some((member, peer.remove(id)?)))
    }

    pub(crate) fn outputs(&mut self) -> &mut Vec<Output> {
        &mut self.outputs
    }

    pub(crate) fn link(&mut self, member: Member) {
        self.peers.insert(member, Peer::default());
        let (phase, rows) = (self.phase, self.owners.rows().collect());
        self.outputs
            .push(Output::Send(member, Message::Status { phase, rows }));
    }

    pub(crate) fn unlink(&mut self, member: Member) -> Option<Peer> {
        let peer = self.peers.remove(&member)?;
        self.owners.set_active(member, false);
        self.moving.take_if(|(_, row)| row.owner == member);
        Some(peer)
    }

    pub(crate) fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.owners.set_active(self.me, phase == Phase::Active);
    }

    pub(crate) fn has_left(&self, table: &Table) -> bool {
        let has_debt = |partition| table.has_counters(partition) && self.route(partition).is_some();
        self.phase == Phase::Leaving
            && self.moving.is_none()
            && self.next_move().is_none()
            && !self.peers.values().any(Peer::has_pending)
            && !Partition::all().any(has_debt)
    }

    /// Stores another server's status. Returns true if partitions may have to move.
    pub(crate) fn accept_status(
        &mut self,
        from: Member,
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
        self.owners.set_active(from, phase == Phase::Active) || !rows.is_empty()
    }

    /// Becomes the owner of a partition whose counters have arrived.
    pub(crate) fn accept_hand_over(&mut self, partition: Partition, row: Row) {
        self.owners.accept(partition, row);
        // Another move makes this row greater than any that this server has received.
        let row = self.owners.pass(partition, self.me);
        self.announce(&[(partition, row)]);
    }

    /// Sends a request towards the owner. Returns false if no server takes it.
    pub(crate) fn send_request(&mut self, id: u64, pending: Pending, now: Time) -> bool {
        let Some(to) = self.route(pending.ask.charge.key.partition()) else {
            return false;
        };
        match self.peers.get_mut(&to) {
            Some(peer) if pending.ask.hops < MAX_HOPS && peer.accepts_requests(now.monotonic) => {
                peer.insert(id, pending);
                let mut ask = pending.ask;
                ask.hops += 1;
                self.outputs
                    .push(Output::Send(to, Message::Ask { id, ask }));
                true
            }
            _ => false,
        }
    }

    /// Sends unused tokens towards the owner, after `hops` other servers have sent them.
    pub(crate) fn return_block(&mut self, charge: Charge, block: Block, hops: u8) {
        if hops < MAX_HOPS
            && let Some(to) = self.route(charge.key.partition())
        {
            let hops = hops + 1;
            self.outputs.push(Output::Send(
                to,
                Message::Refund {
                    charge,
                    block,
                    hops,
                },
            ));
        }
    }

    /// Returns the epoch of a partition, if this server owns it.
    pub(crate) fn own_epoch(&self, partition: Partition) -> Option<u64> {
        let row = self.owners.row(partition)?;
        (row.owner == self.me).then_some(row.epoch)
    }

    pub(crate) fn owned(&self) -> impl Iterator<Item = Partition> {
        Partition::all().filter(|&partition| self.own_epoch(partition).is_some())
    }

    /// Returns the owner of a partition if it is reachable, or else the member that has to take it.
    fn responsible(&self, partition: Partition) -> Option<Member> {
        let owner = self.owners.owner(partition);
        let owner = owner.filter(|owner| *owner == self.me || self.peers.contains_key(owner));
        owner.or(self.owners.preferred(partition))
    }

    /// Returns the other server that receives a partition's messages.
    fn route(&self, partition: Partition) -> Option<Member> {
        self.responsible(partition)
            .filter(|&member| member != self.me)
    }

    /// Returns a partition of this server that belongs to another one.
    fn next_move(&self) -> Option<(Partition, Member)> {
        let mut preferred = self
            .owned()
            .filter_map(|one| Some((one, self.owners.preferred(one)?)));
        preferred.find(|&(_, member)| member != self.me)
    }

    /// Takes partitions without a reachable owner, starts the next hand-over, and pays debts.
    pub(crate) fn settle(&mut self, table: &mut Table, now: Time) {
        let mut taken = Vec::new();
        for partition in Partition::all() {
            if self.own_epoch(partition).is_none() && self.responsible(partition) == Some(self.me) {
                taken.push((partition, self.owners.take(partition, self.me)));
            }
        }
        if !taken.is_empty() {
            self.announce(&taken);
        }
        if self.moving.is_none()
            && let Some((partition, to)) = self.next_move()
        {
            let row = self.owners.pass(partition, to);
            self.moving = Some((partition, row));
            let counters = table.take(partition, now);
            self.send_counters(to, counters, Some((partition, row)));
        }
        self.pay_debts(table, now);
    }

    /// Sends counters of other servers' partitions to their owners, about one full message in a call.
    fn pay_debts(&mut self, table: &mut Table, now: Time) {
        let mut sent = 0;
        for partition in Partition::all() {
            if sent < MAX_COUNTERS_PER_MESSAGE
                && table.has_counters(partition)
                && let Some(to) = self.route(partition)
                // An overdue answer may still cancel a debt.
                && self.peers.get(&to).is_some_and(|peer| !peer.has_overdue())
            {
                let counters = table.take(partition, now);
                sent += counters.len();
                self.send_counters(to, counters, None);
            }
        }
    }

    fn send_counters(
        &mut self,
        to: Member,
        mut counters: Vec<(Key, Counter)>,
        hand_over: Option<(Partition, Row)>,
    ) {
        let mut send = |counters, hand_over| {
            let message = Message::Counters {
                counters,
                hand_over,
            };
            self.outputs.push(Output::Send(to, message));
        };
        while counters.len() > MAX_COUNTERS_PER_MESSAGE {
            send(
                counters.split_off(counters.len() - MAX_COUNTERS_PER_MESSAGE),
                None,
            );
        }
        send(counters, hand_over);
    }

    pub(crate) fn announce(&mut self, rows: &[(Partition, Row)]) {
        for &to in self.peers.keys() {
            let (phase, rows) = (self.phase, rows.to_vec());
            self.outputs
                .push(Output::Send(to, Message::Status { phase, rows }));
        }
    }
}
