//! The state of an engine, and its inputs other than charges.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::{net::SocketAddr, time::Duration};

use weir_model::{
    NodeId,
    message::Shared,
    partition::{self, Gate, GateId, GateLease, GatePhase, GateReport, Partition, StoreId},
};

use super::{changes::Changes, ownership::Ownership};
use crate::{
    counter::Counter,
    counts::Counts,
    fleet::{EngineState, Fleet},
    key::Key,
    leaderless::Leaderless,
    links::{Links, MAX_HOPS, Output},
    message::{Answer, MAX_COUNTERS_PER_MESSAGE, Message, Record, RecordKind, Recovered},
    owners::Phase,
    peer::{Origin, Peer},
    reach::Reach,
    readiness::{Impairment, Readiness},
    recent::Recent,
    regions::Regions,
    rules::Mutation,
    slots::{HeldSlots, RENEWAL_PERIOD, Slot},
    table::Table,
    time::Time,
};

/// Figures of one engine. Those from `keys_refused` on only grow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// Partitions that this server counts.
    pub partitions: u64,
    /// Other servers with a link to this one.
    pub peers: u64,
    /// Stored counters and debts. In a fleet they include the copies.
    pub keys: u64,
    /// Copies of other servers' counters, without a leader.
    pub keys_copied: u64,
    /// Partitions of this server of which no other has a copy, without a leader.
    pub partitions_without_backup: u64,
    /// Worldwide keys with estimates of other regions.
    pub estimates: u64,
    /// Charges that the bound of keys refused, and received counters that found no room.
    pub keys_refused: u64,
    /// Charges of this server's own clients.
    pub charges: u64,
    /// Requests that an owner answered in time.
    pub answered: u64,
    /// Requests that found no owner.
    pub not_owner: u64,
    /// Requests without an answer in time, or whose link broke.
    pub failed: u64,
    /// Charges that were decided by this server's share of the limit.
    pub without_owner: u64,
    /// Charges of strict limits that were refused without a decision.
    pub unavailable: u64,
}

/// The counters of one server, and its part of the protocol between servers.
///
/// A shell makes these calls:
///
/// 1. At the start: [`new`](Self::new) without a leader, or [`in_fleet`](Self::in_fleet), and then
///    [`restore`](Self::restore) with the counters of its file.
/// 2. For each request: [`charge`](Self::charge), which decides at once or names the owner to ask. A `Detached`
///    partition decides most elastic charges without this type.
/// 3. For each other server: [`link`](Self::link), [`receive`](Self::receive) for each message, and
///    [`unlink`](Self::unlink).
/// 4. With each [`TICK`](crate::TICK): [`tick`](Self::tick). In a fleet, [`report`](Self::report) goes to the node, and its reply to
///    [`accept_lease`](Self::accept_lease).
/// 5. Around each write of its file: [`begin_write`](Self::begin_write) and [`end_write`](Self::end_write).
/// 6. After each call: [`outputs`](Self::outputs), which it performs in their order.
#[derive(Debug)]
pub struct Engine {
    pub(super) ownership: Ownership,
    pub(super) links: Links,
    reach: Reach,
    readiness: Readiness,
    pub(super) counts: Counts,
    pub(super) changes: Changes,
    /// The use of this server's shares, by decisions without an owner.
    pub(super) shares: Table,
    pub(super) recent: Recent,
    /// False if the owner decides every request.
    pub(super) uses_recent: bool,
    pub(super) held_slots: HeldSlots,
    pub(super) detached: BTreeSet<Partition>,
    pub(super) regions: Regions,
    pub(super) last_id: u64,
    pub(super) statistics: Statistics,
}

impl Engine {
    /// Returns an engine for servers without a leader, in [`Phase::Joining`]. One limit may have `max_keys`
    /// counters, and all limits together twice as many.
    #[must_use]
    pub fn new(me: GateId, max_keys: usize) -> Self {
        let ownership = Ownership::Leaderless(Box::new(Leaderless::new(me, max_keys)));
        Self::empty(me, max_keys, ownership, Table::new(max_keys))
    }

    fn empty(me: GateId, max_keys: usize, ownership: Ownership, elastic: Table) -> Self {
        Self {
            ownership,
            links: Links::new(me),
            reach: Reach::default(),
            readiness: Readiness::default(),
            counts: Counts::new(elastic, max_keys),
            changes: Changes::default(),
            shares: Table::new(max_keys),

            recent: Recent::default(),
            uses_recent: true,
            held_slots: HeldSlots::default(),
            detached: BTreeSet::new(),
            regions: Regions::default(),
            last_id: 0,
            statistics: Statistics::default(),
        }
    }

    /// Returns an engine for a gate of a fleet. `saved` has the latest record of each key in the file `store`.
    #[must_use]
    pub fn in_fleet(
        me: GateId,
        max_keys: usize,
        store: StoreId,
        saved: Vec<Record>,
        now: Time,
    ) -> Self {
        let ownership = Ownership::Fleet(Box::new(Fleet::new(store, now)));
        let mut engine = Self::empty(me, max_keys, ownership, Table::elastic_in_fleet(max_keys));
        for record in saved {
            let (key, counter) = (record.key, record.counter.imported(now));
            if record.kind == RecordKind::Elastic {
                engine.counts.elastic.put(key, counter, now);
            } else {
                engine.counts.strict.restore(key, counter, now);
            }
        }
        engine
    }

    /// Makes this engine ask the owner for every request, so that no count includes lent tokens.
    pub const fn always_ask_owner(&mut self) {
        self.uses_recent = false;
    }

    /// Handles a message from a server with a link.
    pub fn receive(&mut self, from: GateId, message: Message, now: Time) {
        self.notice_pause(now);
        let Some(peer) = self.links.peers.get_mut(&from) else {
            return;
        };
        peer.note_message(now.monotonic);
        match (message, &mut self.ownership) {
            (Message::Ask { id, ask }, _) if ask.reads_copy => self.read_copy(from, id, ask, now),
            (Message::Ask { id, ask }, _) => self.relay(from, id, ask, now),
            (Message::Answer { id, answer }, _) => {
                if let Some(pending) = peer.remove(id) {
                    match (pending.origin, answer) {
                        (Origin::Overdue { .. }, _) => {}
                        _ if pending.ask.reads_copy => {}
                        (_, Some(_)) => self.statistics.answered += 1,
                        (_, None) => self.statistics.not_owner += 1,
                    }
                    self.complete(id, pending, answer, now);
                }
            }
            (
                Message::Refund {
                    charge,
                    block,
                    hops,
                },
                _,
            ) => self.give_back(charge, block, hops, now),
            (Message::Slots { slots, hops }, _) => self.renew_slots(slots, hops, now),
            (Message::Status { has_lease, .. }, Ownership::Fleet(_)) => peer.note_status(has_lease),
            (Message::Status { phase, rows, .. }, Ownership::Leaderless(members)) => {
                if members.accept_status(from, phase, &rows) {
                    self.settle_owners(now);
                }
            }
            (
                Message::Counters {
                    counters,
                    hand_over: Some((partition, row)),
                },
                Ownership::Leaderless(members),
            ) => {
                members.accept_hand_over(from, partition, row, &mut self.links);
                self.add_counters(counters, now);
                self.settle_owners(now);
            }
            (Message::Counters { counters, .. }, _) => self.add_counters(counters, now),
            (
                Message::Replication {
                    partition,
                    since,
                    content,
                },
                Ownership::Fleet(fleet),
            ) => {
                fleet.replicate(
                    from,
                    (partition, since),
                    content,
                    EngineState::new(&mut self.counts, &mut self.links, now),
                );
                self.complete_released(now);
            }
            (Message::Recovered(message), Ownership::Fleet(fleet)) => {
                fleet.recover(
                    message,
                    EngineState::new(&mut self.counts, &mut self.links, now),
                );
            }
            (Message::Table(table), Ownership::Fleet(_)) => {
                peer.received_table = Some(table.version);
                self.follow_table(table, now);
            }
            (Message::Backup(message), _) => self.accept_backup(from, message, now),
            (Message::Replication { .. } | Message::Recovered(_) | Message::Table(_), _) => {}
        }
    }

    /// Adds a link to another server. An earlier link to it counts as broken.
    pub fn link(&mut self, member: GateId, now: Time) {
        self.add_link(member, Peer::new(now.monotonic), now);
    }

    fn add_link(&mut self, member: GateId, peer: Peer, now: Time) {
        self.unlink(member, now);
        self.links.peers.insert(member, peer);
        match &mut self.ownership {
            Ownership::Leaderless(members) => members.link(member, &mut self.links),
            Ownership::Fleet(fleet) => {
                let (phase, rows) = (Phase::Active, Vec::new());
                let has_lease = fleet.has_lease(now.monotonic);
                self.links.send(
                    member,
                    Message::Status {
                        phase,
                        rows,
                        has_lease,
                    },
                );
                fleet.link(
                    member,
                    EngineState::new(&mut self.counts, &mut self.links, now),
                );
            }
        }
    }

    /// Adds a link that leads through the nodes of both hosts. The other gate still counts as unreached.
    pub fn link_by_tunnel(&mut self, member: GateId, now: Time) {
        self.link(member, now);
        if let Some(peer) = self.links.peers.get_mut(&member) {
            peer.is_tunnelled = true;
        }
    }

    /// Removes a broken link. This server's own open requests go to the next owners.
    pub fn unlink(&mut self, member: GateId, now: Time) {
        self.notice_pause(now);
        let Some(peer) = self.links.peers.remove(&member) else {
            return;
        };
        match &mut self.ownership {
            Ownership::Leaderless(members) => members.unlink(member, &mut self.links),
            Ownership::Fleet(fleet) => fleet.unlink(
                member,
                EngineState::new(&mut self.counts, &mut self.links, now),
            ),
        }
        self.settle_owners(now);
        for (id, pending) in peer.into_pending() {
            // The owner may have counted the request, and a relayed one may have been decided long ago.
            let is_given_up = matches!(pending.origin, Origin::Overdue { .. } | Origin::Relay(..));
            if pending.ask.reads_copy || is_given_up {
                self.complete(id, pending, None, now);
            } else {
                self.statistics.failed += 1;
                self.dispatch(id, pending, now);
            }
        }
    }

    /// Returns true if a server has a link, and its rows have arrived.
    #[must_use]
    pub fn has_rows_of(&self, member: GateId) -> bool {
        (self.links.peers.get(&member)).is_some_and(Peer::has_sent_message)
    }

    /// Enters a phase. Without a leader, become active only with the rows of all reachable servers: a partition
    /// without a row starts empty. A gate of a fleet is active from the start.
    pub fn enter(&mut self, phase: Phase, now: Time) {
        match &mut self.ownership {
            Ownership::Leaderless(members) => members.enter(phase, self.changes.is_tracked()),
            Ownership::Fleet(fleet)
                if phase == Phase::Leaving && fleet.phase == GatePhase::Serving =>
            {
                fleet.phase = GatePhase::Leaving;
                self.links.outputs.push(Output::Report);
            }
            Ownership::Fleet(_) => {}
        }
        self.tick(now);
    }

    /// Returns true if a leaving server has nothing more that another one could take.
    #[must_use]
    pub fn has_left(&self, now: Time) -> bool {
        let has_debt = |partition| {
            self.counts.debts.has_counters(partition)
                && self.ownership.route(partition, &self.links).is_some()
        };
        let has_handed_over = match &self.ownership {
            Ownership::Leaderless(members) => members.has_left(&self.links, now.monotonic),
            Ownership::Fleet(fleet) => fleet.has_left(self.links.me, now.monotonic),
        };
        has_handed_over
            && !self.regions.is_waiting()
            && !self.links.peers.values().any(Peer::has_pending)
            && !Partition::all().any(has_debt)
    }

    /// Returns the number of partitions that this server counts, plus those whose row in a fleet names it. It falls
    /// while a leaving server makes progress.
    #[must_use]
    pub fn roles(&self, now: Time) -> usize {
        let rows = self.table().into_iter().flat_map(|table| &table.rows);
        let named = rows.filter(|(_, row)| row.gates().any(|gate| gate.id == self.links.me));
        named.count()
            + Partition::all()
                .filter(|&partition| self.owns(partition, now))
                .count()
    }

    /// Returns true if a partition is on its way from one running gate of a fleet to another.
    #[must_use]
    pub fn is_moving(&self, partition: Partition) -> bool {
        let row = self.table().and_then(|table| table.row(partition));
        row.is_some_and(|row| row.is_moving || row.next_backup.is_some())
    }

    /// Does the periodic work. Call it with each [`TICK`](crate::TICK).
    pub fn tick(&mut self, now: Time) {
        self.notice_pause(now);
        let phase = self.ownership.phase();
        let blocks_until = match phase {
            Phase::Leaving => Duration::MAX,
            Phase::Joining | Phase::Active => now.monotonic,
        };
        for (charge, block) in self.recent.tick(now.monotonic, blocks_until) {
            self.give_back(charge, block, 0, now);
        }
        // A tick may come a little early.
        if now.monotonic + RENEWAL_PERIOD / 4 >= self.held_slots.renewed_at + RENEWAL_PERIOD {
            self.held_slots.renewed_at = now.monotonic;
            self.route_slots(self.held_slots.all.iter().copied().collect(), 0, now);
        }
        let has_lease = self.has_lease(now);
        self.links.announce(phase, has_lease, &[]);
        self.readiness.tick(has_lease, &self.links, now.monotonic);
        for key in self.counts.shadows.take_evicted() {
            self.note_change(key, now);
        }
        if let Some(members) = self.ownership.members_mut() {
            members.tick(&self.counts.elastic, &mut self.links, now);
        }
        self.settle_owners(now);
        if let Some(fleet) = self.ownership.fleet_mut() {
            fleet.tick(EngineState::new(&mut self.counts, &mut self.links, now));
            if let Some(table) = fleet
                .newest_table()
                .filter(|_| !fleet.breaks(Mutation::ReachIgnored))
            {
                self.reach.tick(table, &self.links, now.monotonic);
            }
            self.complete_released(now);
        }
        self.tick_regions(now);
        self.counts.sweep(now);
        self.shares.sweep(now);
    }

    /// Returns the work that earlier calls have left, in the order in which it has to be done.
    pub fn outputs(&mut self) -> impl Iterator<Item = Output> {
        self.links.outputs.drain(..)
    }

    /// Returns true if this server counts all limits of a partition now. In a fleet that needs a lease.
    #[must_use]
    pub fn owns(&self, partition: Partition, now: Time) -> bool {
        self.ownership.owns(partition, now.monotonic)
    }

    /// Returns the present figures.
    #[must_use]
    pub fn statistics(&self, now: Time) -> Statistics {
        let Counts {
            elastic,
            strict,
            debts,
            ..
        } = &self.counts;
        let members = self.ownership.members();
        let owned = || Partition::all().filter(|&one| self.owns(one, now));
        let lacks_backup =
            |&one: &Partition| members.is_some_and(|members| members.backups.of(one).is_none());
        Statistics {
            partitions: owned().count() as u64,
            partitions_without_backup: owned().filter(lacks_backup).count() as u64,
            keys_copied: members.map_or(0, |members| members.copies.table.len() as u64),
            peers: self.links.peers.len() as u64,
            estimates: self.regions.accounts.len() as u64,
            keys: (elastic.len() + strict.len() + debts.len()) as u64,
            ..self.statistics
        }
    }

    /// Returns [`Statistics::keys_refused`], also while partitions are detached.
    #[must_use]
    pub const fn keys_refused(&self) -> u64 {
        self.statistics.keys_refused
    }

    /// Checks the bounds of memory.
    ///
    /// # Panics
    ///
    /// If an invariant is broken.
    pub fn check_invariants(&self) {
        let Counts {
            elastic,
            strict,
            debts,
            uncopied,
            ..
        } = &self.counts;
        for table in [elastic, strict, debts, uncopied, &self.shares] {
            table.check_invariants();
        }
        if let Some(members) = self.ownership.members() {
            members.check_invariants(elastic);
        }
        self.regions.check_invariants();
    }

    pub(super) fn breaks(&self, mutation: Mutation) -> bool {
        (self.ownership.fleet()).is_some_and(|fleet| fleet.breaks(mutation))
    }

    /// Takes and hands over partitions if there is no leader, and pays debts.
    pub(super) fn settle_owners(&mut self, now: Time) {
        debug_assert!(self.detached.is_empty());
        if let Some(members) = self.ownership.members_mut() {
            self.statistics.keys_refused += members.settle(&mut self.counts, &mut self.links, now);
        }
        self.pay_debts(now);
        if let Some(members) = self.ownership.members_mut() {
            members.reply_to_flushes(&mut self.links);
        }
        while let Some(members) = self.ownership.members_mut()
            && let Some((id, pending)) = members.barrier.release()
        {
            self.dispatch(id, pending, now);
        }
    }

    fn pay_debts(&mut self, now: Time) {
        // About one full message in a call leaves the links free for requests.
        let mut paid = 0;
        for partition in Partition::all() {
            if paid >= MAX_COUNTERS_PER_MESSAGE || !self.counts.debts.has_counters(partition) {
                continue;
            }
            let to = self.ownership.route(partition, &self.links);
            // An overdue answer may still cancel a debt, and a silent server may never read it.
            let to = to.filter(|to| {
                self.links
                    .peers
                    .get(to)
                    .is_some_and(|peer| !peer.has_overdue() && !peer.is_silent(now.monotonic))
            });
            if to.is_some() || self.takes_debts(partition) {
                let debts = self.counts.debts.take(partition, now);
                paid += debts.len();
                match to {
                    Some(to) => self.links.send_counters(to, debts, None),
                    None => self.add_counters(debts, now),
                }
            }
        }
    }

    /// Debts wait for the copies of other servers, since a higher count would swallow them.
    fn takes_debts(&self, partition: Partition) -> bool {
        self.ownership.counts_elastic(partition, self.links.me)
            && !self.ownership.is_closed_for(partition)
    }

    /// Adds counters from a message to this server's own. Those of other owners are debts.
    fn add_counters(&mut self, counters: Vec<(Key, Counter)>, now: Time) {
        for (key, counter) in counters {
            let has_room = if self.takes_debts(key.partition()) {
                if self.ownership.lacks_lease(now.monotonic) {
                    self.counts.uncopied.merge(key, counter, now);
                }
                let has_room = self.counts.elastic_with_room().merge(key, counter, now);
                self.note_change(key, now);
                has_room
            } else {
                self.counts.debts.merge(key, counter, now)
            };
            self.statistics.keys_refused += u64::from(!has_room);
        }
    }

    /// Notes a changed counter of an elastic limit for the next copy or write.
    pub(super) fn note_change(&mut self, key: Key, now: Time) {
        self.note_unsent_change(key);
        // The changes may be of any partition.
        if self.detached.is_empty()
            && let Some(members) = self.ownership.members_mut()
        {
            members
                .backups
                .send_full_batch(&self.counts.elastic, &mut self.links, now);
        }
    }

    pub(super) fn note_unsent_change(&mut self, key: Key) {
        match &mut self.ownership {
            Ownership::Fleet(fleet) => fleet.note_change(key),
            Ownership::Leaderless(members) => {
                members.backups.note_change(key);
                self.changes.note(key);
            }
        }
    }

    fn renew_slots(&mut self, slots: Vec<Slot>, hops: u8, now: Time) {
        if hops > 0 {
            return self.route_slots(slots, hops, now);
        }
        for slot in slots {
            self.counts.slots.renew(slot, now.monotonic);
        }
    }

    /// Sends slots towards their owners, and stores those without another one.
    fn route_slots(&mut self, slots: Vec<Slot>, hops: u8, now: Time) {
        let mut by_owner: BTreeMap<GateId, Vec<Slot>> = BTreeMap::new();
        for slot in slots {
            match self.ownership.route(slot.key.partition(), &self.links) {
                Some(to) if hops < MAX_HOPS => by_owner.entry(to).or_default().push(slot),
                Some(_) => {}
                None => {
                    self.counts.slots.renew(slot, now.monotonic);
                }
            }
        }
        for (to, slots) in by_owner {
            self.links.send_slots(to, &slots, hops + 1);
        }
    }

    pub(super) fn complete_released(&mut self, now: Time) {
        let released = self.ownership.fleet_mut().map(Fleet::take_released);
        for (id, pending, outcome) in released.into_iter().flatten() {
            let outcome = pending.completed(outcome);
            let block = None;
            self.complete(id, pending, Some(Answer { outcome, block }), now);
        }
    }
}

/// The inputs and the state of a gate in a fleet. Without a leader they do nothing.
impl Engine {
    /// Breaks a rule from now on.
    #[cfg(feature = "mutations")]
    pub fn break_rule(&mut self, mutation: Mutation) {
        if let Some(fleet) = self.ownership.fleet_mut() {
            fleet.break_rule(mutation);
        }
    }

    /// Returns all state but the counters, so that a model checker can tell states apart.
    #[cfg(feature = "mutations")]
    #[must_use]
    pub fn protocol_state(&self) -> impl core::fmt::Debug {
        (&self.ownership, &self.links)
    }

    /// Returns the strict counters of a partition and the state of the loans, for the same purpose.
    #[cfg(feature = "mutations")]
    #[must_use]
    pub fn loan_state(&self, partition: Partition) -> impl core::fmt::Debug {
        let counters = Vec::from_iter(self.counts.strict.counters(partition));
        (counters, self.ownership.epoch(partition), &self.regions)
    }

    /// Sets the table that the gate has found in its file. It grants nothing, and is offered to the leader.
    pub fn set_saved_table(&mut self, table: Option<Shared<partition::Table>>) {
        if let Some(fleet) = self.ownership.fleet_mut() {
            fleet.saved_table = table;
        }
    }

    /// Follows the table in the file, unless the gate has a newer one. Call it when the first lease is overdue.
    pub fn follow_saved_table(&mut self, now: Time) {
        if let Some(table) = (self.ownership.fleet()).and_then(|fleet| fleet.saved_table.clone()) {
            self.follow_table(table, now);
        }
    }

    fn follow_table(&mut self, table: Shared<partition::Table>, now: Time) {
        if let Some(fleet) = self.ownership.fleet_mut() {
            fleet.follow(
                table,
                EngineState::new(&mut self.counts, &mut self.links, now),
            );
            self.settle_owners(now);
        }
    }

    /// Handles a message of the leader.
    pub fn accept_lease(&mut self, lease: &GateLease, now: Time) {
        let Some(fleet) = self
            .ownership
            .fleet_mut()
            .filter(|_| lease.gate == self.links.me)
        else {
            return;
        };
        self.readiness.is_cut_off = lease.is_cut_off;
        self.readiness.is_lossy = lease.verdict.is_lossy;
        fleet.accept_lease(
            lease,
            EngineState::new(&mut self.counts, &mut self.links, now),
        );
        self.complete_released(now);
        self.settle_owners(now);
    }

    /// Returns the report for the leader. Other gates reach this one, on the host `node`, at `address`.
    pub fn report(&mut self, node: NodeId, address: SocketAddr, now: Time) -> Option<GateReport> {
        let unreached = self.unreached(now).map(|gate| gate.id).collect();
        let parts = EngineState::new(&mut self.counts, &mut self.links, now);
        Some(self.ownership.fleet_mut()?.report(
            (node, address),
            self.statistics.charges,
            unreached,
            parts,
        ))
    }

    /// Returns the gates to which direct links fail. They need a link through a tunnel, and further direct attempts.
    pub fn unreached(&self, now: Time) -> impl Iterator<Item = Gate> {
        self.reach.unreached(now.monotonic)
    }

    /// Records that the records of [`Output::Store`] are on the disk.
    pub fn stored(&mut self, now: Time) {
        if let Some(fleet) = self.ownership.fleet_mut() {
            fleet.finish_write(EngineState::new(&mut self.counts, &mut self.links, now));
            self.complete_released(now);
        }
    }

    /// Records whether the file can be written. Strict limits refuse requests while it cannot. A failed write has
    /// to be repeated until it succeeds.
    pub fn set_has_disk(&mut self, has_disk: bool, now: Time) {
        if let Some(fleet) = self.ownership.fleet_mut() {
            fleet.set_has_disk(
                has_disk,
                EngineState::new(&mut self.counts, &mut self.links, now),
            );
            self.complete_released(now);
        }
    }

    /// Records the start of a write, or of a test of the disk. One that lasts too long counts as a missing disk.
    pub fn begin_write(&mut self, now: Time) {
        if let Some(fleet) = self.ownership.fleet_mut() {
            fleet.begin_write(now.monotonic);
        }
    }

    /// Records the end of that write or test, whatever its result.
    pub fn end_write(&mut self, now: Time) {
        if let Some(fleet) = self.ownership.fleet_mut() {
            fleet.end_write(EngineState::new(&mut self.counts, &mut self.links, now));
            self.complete_released(now);
        }
    }

    /// Returns the time without a write after which the disk should be tested with a sync.
    #[must_use]
    pub fn probe_pause(&self) -> Duration {
        self.ownership
            .fleet()
            .map_or(Duration::MAX, Fleet::probe_pause)
    }

    /// Records that the connection to the node has ended.
    pub fn note_lost_node(&mut self) {
        if let Some(fleet) = self.ownership.fleet_mut() {
            fleet.note_lost_node();
        }
    }

    /// Passes the counters of one partition in an earlier gate's file to the owner, which lacks them.
    pub fn close_gap(
        &mut self,
        partition: Partition,
        store: StoreId,
        records: &[Record],
        now: Time,
    ) {
        let owner = self.ownership.route(partition, &self.links);
        for part in Recovered::parts(partition, store, records) {
            match (owner, self.ownership.fleet_mut()) {
                (Some(owner), _) => self.links.send(owner, Message::Recovered(part)),
                (None, Some(fleet)) => fleet.recover(
                    part,
                    EngineState::new(&mut self.counts, &mut self.links, now),
                ),
                (None, None) => {}
            }
        }
    }

    /// Stops counting for good, and writes the exact counters. The engine still asks other owners.
    pub fn retire(&mut self, now: Time) {
        if let Some(fleet) = self.ownership.fleet_mut() {
            fleet.retire(EngineState::new(&mut self.counts, &mut self.links, now));
        }
    }

    /// Returns the partition table, once the leader has sent one.
    #[must_use]
    pub fn table(&self) -> Option<&partition::Table> {
        self.ownership.fleet()?.table()
    }

    /// Returns the table that names the owners of elastic limits. Without a lease it may be that of another gate.
    #[must_use]
    pub fn newest_table(&self) -> Option<&partition::Table> {
        self.ownership.fleet()?.newest_table()
    }

    /// Returns true while the lease holds.
    #[must_use]
    pub fn has_lease(&self, now: Time) -> bool {
        (self.ownership.fleet()).is_some_and(|fleet| fleet.has_lease(now.monotonic))
    }

    /// Returns the reason why this gate serves worse than the others, if there is one.
    #[must_use]
    pub fn impairment(&self, now: Time) -> Option<Impairment> {
        self.readiness
            .impairment(self.has_lease(now), now.monotonic)
    }

    /// Returns false while writes fail or hang.
    #[must_use]
    pub fn has_disk(&self) -> bool {
        self.ownership.fleet().is_none_or(Fleet::has_disk)
    }

    /// Returns true if a mark, or the last write of a retired engine, waits for a disk that reports no error. A disk that
    /// hangs may still take it.
    #[must_use]
    pub fn awaits_disk(&self) -> bool {
        self.ownership.fleet().is_some_and(Fleet::awaits_disk)
    }

    /// Returns false if the table shows that no partition needs this gate's file.
    #[must_use]
    pub fn is_store_needed(&self) -> bool {
        self.ownership.fleet().is_some_and(Fleet::is_store_needed)
    }
}
