//! All partitions of a gate in a fleet.

use alloc::vec::Vec;
use core::{net::SocketAddr, num::NonZeroU32, time::Duration};

use weir_model::{
    Nanos, NodeId,
    message::Shared,
    partition::{
        Gate, GateId, GateLease, GatePhase, GateReport, HostVerdict, Partition, Row, RowEvent,
        StoreId, Table, Version,
    },
};

use super::{
    condition::Condition,
    context::{Common, Context, Released},
    downtime,
    journal::Journal,
    lease::Lease,
    role::Role,
    stream::Channel,
    unleased::{self, Followed},
};
use crate::{
    apportioning,
    counts::Counts,
    key::Key,
    limit::{Charge, Outcome, Sharing},
    links::{COPY_BUDGET, Links, Output},
    message::{Block, Recovered, Replication},
    peer::Pending,
    rules::{Mutation, Rules},
    time::{Time, nanos},
};

/// The counters and links of the engine, and the time.
pub(crate) struct EngineState<'a> {
    counts: &'a mut Counts,
    links: &'a mut Links,
    now: Time,
}

impl<'a> EngineState<'a> {
    pub(crate) const fn new(counts: &'a mut Counts, links: &'a mut Links, now: Time) -> Self {
        Self { counts, links, now }
    }
}

/// A gate's lease and roles. It has one role for each row of the leader's table.
///
/// Invariant: `followed` has no table while the lease holds.
#[derive(Debug)]
pub(crate) struct Fleet {
    store: StoreId,
    /// The time at which the file was read, until the leader has sent a table.
    read_at: Option<Time>,
    pub(crate) phase: GatePhase,
    lease: Lease,
    /// The table in the file, until the leader has sent one.
    pub(crate) saved_table: Option<Shared<Table>>,
    followed: Followed,
    roles: Vec<Role>,
    condition: Condition,
    common: Common,
}

impl Fleet {
    pub(crate) fn new(store: StoreId, now: Time) -> Self {
        Self {
            store,
            read_at: Some(now),
            phase: GatePhase::Serving,
            lease: Lease::default(),
            saved_table: None,
            followed: Followed::default(),
            roles: Vec::new(),
            condition: Condition::default(),
            common: Common {
                journal: Journal::default(),
                sequence: 0,
                copy_budget: COPY_BUDGET,
                released: Vec::new(),
                rules: Rules::default(),
            },
        }
    }

    #[cfg(feature = "mutations")]
    pub(crate) const fn break_rule(&mut self, mutation: Mutation) {
        self.common.rules = Rules(Some(mutation));
    }

    pub(crate) fn breaks(&self, mutation: Mutation) -> bool {
        self.common.rules.breaks(mutation)
    }

    pub(crate) fn table(&self) -> Option<&Table> {
        Some(&self.lease.table).filter(|table| !table.rows.is_empty())
    }

    /// Returns the table that names the owners of elastic limits.
    pub(crate) fn newest_table(&self) -> Option<&Table> {
        self.followed.table.as_deref().or_else(|| self.table())
    }

    /// Returns a row of the followed table, if the role of its partition has an earlier one.
    fn newer_row(&self, partition: Partition) -> Option<&Row> {
        let row = self.followed.table.as_ref()?.row(partition)?;
        (self.lease.table.row(partition) != Some(row)).then_some(row)
    }

    pub(crate) fn has_lease(&self, now: Duration) -> bool {
        self.lease.holds(now) && self.phase != GatePhase::Retired
    }

    pub(crate) const fn lease_end(&self) -> Duration {
        self.lease.end
    }

    pub(crate) const fn has_disk(&self) -> bool {
        !self.common.journal.is_failing
    }

    pub(crate) const fn awaits_disk(&self) -> bool {
        !self.common.journal.is_idle() && !self.condition.has_write_error()
    }

    pub(crate) fn gates(&self) -> NonZeroU32 {
        let gates = self.newest_table().map_or(0, |table| table.gates);
        NonZeroU32::new(gates).unwrap_or(NonZeroU32::MIN)
    }

    pub(crate) fn epoch(&self, partition: Partition) -> u64 {
        let row = self.newest_table().and_then(|table| table.row(partition));
        row.map_or(0, |row| row.epoch)
    }

    /// Rule 13, *one owner*: returns true if this gate may count the strict limits of a partition now.
    pub(crate) fn owns(&self, partition: Partition, now: Duration) -> bool {
        let role = self.roles.get(partition.index());
        role.is_some_and(|role| role.is_counting)
            && (self.has_lease(now) || self.breaks(Mutation::LeaseUnchecked))
    }

    /// Returns true if this gate counts the elastic limits of a partition, which needs no lease.
    pub(crate) fn counts_elastic(&self, partition: Partition, me: GateId) -> bool {
        self.phase != GatePhase::Retired
            && match self.newer_row(partition) {
                Some(row) => row.owner.id == me,
                None => (self.roles.get(partition.index())).is_some_and(|role| role.is_counting),
            }
    }

    /// Returns true if this gate admits none of its own clients under a strict limit, since its table may be
    /// outdated. A gate that stops gets no further lease, and leaves the decision to the owners.
    pub(crate) fn refuses_strict(&self, now: Duration) -> bool {
        self.phase == GatePhase::Serving
            && !self.lease.holds(now)
            && !self.breaks(Mutation::LeaseUnchecked)
    }

    /// Returns the gate that receives a partition's requests, if there is a link to it. A stopping owner accepts
    /// no new link, so the backup of a moving row stands in for it.
    pub(crate) fn route(&self, partition: Partition, links: &Links) -> Option<GateId> {
        let (row, first) = match self.newer_row(partition) {
            Some(row) if row.owner.id == links.me => return None,
            Some(row) => (row, row.owner.id),
            None => {
                let row = self.lease.table.row(partition)?;
                (row, self.roles.get(partition.index())?.route(row)?)
            }
        };
        let heir = row
            .backup
            .filter(|_| row.is_moving)
            .map(|backup| backup.gate.id);
        [first]
            .into_iter()
            .chain(heir)
            .find(|&gate| links.has(gate))
    }

    /// Returns true if a leaving gate has no role left, or none that another gate could take.
    pub(crate) fn has_left(&self, me: GateId, now: Duration) -> bool {
        let table = &self.lease.table;
        self.phase != GatePhase::Serving
            && (!table.has_successor || !self.lease.holds(now) || {
                let mut gates = table.rows.iter().flat_map(|(_, row)| row.gates());
                gates.all(|gate| gate.id != me)
            })
    }

    /// Returns false if no row needs this gate's file.
    pub(crate) fn is_store_needed(&self) -> bool {
        self.table().is_none_or(|table| table.needs(self.store))
    }

    pub(crate) fn accept_lease(&mut self, lease: &GateLease, parts: EngineState<'_>) {
        self.change_table(parts, |fleet, parts| fleet.apply_lease(lease, parts));
    }

    /// Follows the table of another gate or of the file, if this gate has no lease and no table as new.
    pub(crate) fn follow(&mut self, table: Shared<Table>, parts: EngineState<'_>) {
        let own = self.newest_table();
        if !own.is_none_or(|own| is_newer(&table, own))
            || self.lease.holds(parts.now.monotonic)
            || self.breaks(Mutation::NewerTableIgnored)
        {
            return;
        }
        self.change_table(parts, |fleet, _| fleet.followed.table = Some(table));
    }

    /// Calls `change`, and hands the hits that only this gate has to the owners that have replaced it.
    fn change_table(
        &mut self,
        EngineState { counts, links, now }: EngineState<'_>,
        change: impl FnOnce(&mut Self, EngineState<'_>),
    ) {
        let seed = self.newest_table().map(|table| table.seed);
        let uncopied = Partition::all().filter(|&one| counts.uncopied.has_counters(one));
        let epochs = Vec::from_iter(uncopied.map(|one| (one, self.epoch(one))));
        change(self, EngineState::new(counts, links, now));
        let Some(table) = self.newest_table() else {
            return;
        };
        if seed != Some(table.seed) {
            // Keys of the time before have another seed.
            for partition in Partition::all() {
                counts.debts.clear(partition);
                counts.uncopied.clear(partition);
            }
        }
        for (partition, epoch) in epochs {
            let Some(row) = table.row(partition).filter(|row| row.epoch != epoch) else {
                continue;
            };
            let hits = counts.uncopied.take(partition, now);
            // The owner of a row with a gap receives whole counters.
            if row.owner.id != links.me && !row.awaits(self.store) {
                for (key, counter) in hits {
                    counts.debts.merge(key, counter, now);
                }
            }
        }
        unleased::spread(table, links);
    }

    /// Forgets the hits that no later owner will lack, and does the other work for gates without a lease.
    fn tick_unleased(&mut self, EngineState { counts, links, now }: EngineState<'_>) {
        for (role, &(partition, ref row)) in self.roles.iter().zip(&self.lease.table.rows) {
            if counts.uncopied.has_counters(partition)
                && (self.lease.holds(now.monotonic)
                    || !self.counts_elastic(partition, links.me)
                    || role.reaches_backup(row, links, now.monotonic))
            {
                counts.uncopied.clear(partition);
            }
        }
        self.followed.fill_gaps(self.store, counts, links, now);
        if let Some(table) = self.newest_table() {
            unleased::spread(table, links);
        }
    }

    fn apply_lease(
        &mut self,
        lease: &GateLease,
        EngineState { counts, links, now }: EngineState<'_>,
    ) {
        if let Some(read_at) = self.read_at.take_if(|_| lease.changes.is_some()) {
            downtime::refill(counts, read_at, now);
        }
        let is_first = self.lease.anchor.is_none();
        let rows = self
            .lease
            .table
            .rows
            .iter()
            .filter(|_| lease.changes.is_some());
        let owned = rows.filter(|(_, row)| row.owner.id == links.me);
        let owned: Vec<_> = owned
            .map(|(partition, row)| (*partition, row.epoch))
            .collect();
        let changed = self.lease.accept(lease);
        if let Some((followed, own)) = self.followed.table.as_deref().zip(self.table())
            && (self.lease.holds(now.monotonic) || !is_newer(followed, own))
        {
            self.followed = Followed::default();
        }
        let is_replaced = |&(partition, epoch): &(Partition, u64)| {
            let row = self.lease.table.row(partition);
            row.is_some_and(|row| row.epoch != epoch && row.owner.id != links.me)
        };
        let was_replaced = !self.condition.has_lost_node && owned.iter().any(is_replaced);
        if was_replaced || lease.verdict != HostVerdict::default() {
            self.condition.note_sickness(now.monotonic);
        }
        self.condition.has_lost_node &= lease.lease.is_zero();
        if !changed.is_empty() {
            self.saved_table = None;
            self.common.journal.note_new_rows();
        }
        let missing = self.lease.table.rows.iter().skip(self.roles.len());
        self.roles
            .extend(missing.map(|&(partition, _)| Role::new(partition)));
        let store = self.store;
        for partition in changed {
            let parts = EngineState::new(counts, links, now);
            self.with_role(partition, parts, |role, row, cx| role.adopt(row, store, cx));
        }
        if is_first {
            links.outputs.push(Output::Report);
        }
    }

    pub(crate) fn note_change(&mut self, key: Key) {
        if let Some(role) = self.roles.get_mut(key.partition().index()) {
            role.note_change(key);
        }
    }

    /// Decides a strict request of a partition that this gate owns. Returns `None` if the answer is held back.
    pub(crate) fn decide_strict(
        &mut self,
        id: u64,
        mut pending: Pending,
        parts: EngineState<'_>,
    ) -> Option<Outcome> {
        if self.lease.table.awaits_disks
            || !self.confine(&mut pending.ask.charge, parts.counts, parts.now)
        {
            return Some(Outcome::unavailable(pending.ask.charge));
        }
        let partition = pending.ask.charge.key.partition();
        self.with_role(partition, parts, |role, row, cx| {
            role.decide_strict(row, id, pending, cx)
        })?
    }

    /// Rule 25, *portions*: lowers a worldwide charge to the portion in the table. Returns false if it is of another world.
    #[inline]
    pub(crate) fn confine(&self, charge: &mut Charge, counts: &Counts, now: Time) -> bool {
        let portion = self.lease.table.portion.as_deref();
        portion.is_none_or(|portion| apportioning::confine(charge, portion, counts.of(charge), now))
    }

    pub(crate) const fn is_in_world(&self) -> bool {
        self.lease.table.portion.is_some()
    }

    /// Returns a number that changes whenever another gate may have counted a partition.
    pub(crate) fn tenure(&self, partition: Partition) -> u64 {
        (self.roles.get(partition.index())).map_or(0, |role| role.tenure)
    }

    pub(crate) const fn rules(&self) -> Rules {
        self.common.rules
    }

    /// Takes tokens of a strict limit back. Returns the thousandths of tokens that did not fit.
    pub(crate) fn refund_strict(
        &mut self,
        mut charge: Charge,
        block: Block,
        parts: EngineState<'_>,
    ) -> u64 {
        if !self.confine(&mut charge, parts.counts, parts.now) {
            return 0;
        }
        if self.breaks(Mutation::RefundAgedByPart) {
            charge.sharing = Sharing::None;
        }
        let surplus = self.with_role(charge.key.partition(), parts, |role, _, cx| {
            role.refund_strict(charge, block, cx)
        });
        surplus.unwrap_or_default()
    }

    /// Sends the replicas a strict count that a loan has lowered.
    pub(crate) fn copy_lower_count(&mut self, key: Key, parts: EngineState<'_>) {
        self.with_role(key.partition(), parts, |role, _, cx| {
            role.copy_lower_count(key, cx)
        });
    }

    /// Copies and stores both counters of a key, whose hits have moved to that of this charge.
    pub(crate) fn copy_twins(&mut self, charge: &Charge, parts: EngineState<'_>) {
        self.with_role(charge.key.partition(), parts, |role, _, cx| {
            role.copy_twins(charge, cx)
        });
    }

    /// Copies and stores a strict counter that no request has changed. Returns the outcome of `reply` if that is done, and
    /// else holds it back.
    pub(crate) fn store_strict(
        &mut self,
        key: Key,
        reply: Option<(u64, Pending, Outcome)>,
        parts: EngineState<'_>,
    ) -> Option<Outcome> {
        self.with_role(key.partition(), parts, |role, _, cx| {
            role.store_strict(key, reply, cx)
        })?
    }

    /// Returns a request whose answer is held back.
    pub(crate) fn held_request(&mut self, id: u64) -> Option<&mut Pending> {
        self.roles
            .iter_mut()
            .find_map(|role| role.strict.request_mut(id))
    }

    /// Returns the held answers that have become safe, or have become refusals.
    pub(crate) fn take_released(&mut self) -> Vec<Released> {
        core::mem::take(&mut self.common.released)
    }

    pub(crate) fn replicate(
        &mut self,
        gate: GateId,
        (partition, since): (Partition, Version),
        content: Replication,
        parts: EngineState<'_>,
    ) {
        let channel = Channel {
            partition,
            gate,
            since,
        };
        self.with_role(partition, parts, |role, row, cx| {
            role.receive(row, channel, content, cx)
        });
    }

    pub(crate) fn recover(&mut self, message: Recovered, parts: EngineState<'_>) {
        self.with_role(message.partition, parts, |role, row, cx| {
            role.recover(row, message, cx)
        });
    }

    pub(crate) fn link(&mut self, gate: GateId, parts: EngineState<'_>) {
        let store = self.store;
        self.with_all(parts, |role, row, cx| {
            if row.owner.id == gate {
                role.ask_owner(row, store, cx);
            }
        });
    }

    pub(crate) fn unlink(&mut self, gate: GateId, EngineState { links, now, .. }: EngineState<'_>) {
        self.roles
            .iter_mut()
            .for_each(|role| role.unlink(gate, now.monotonic));
        links.outputs.push(Output::Report);
    }

    pub(crate) fn finish_write(&mut self, parts: EngineState<'_>) {
        self.common.journal.finish();
        self.with_all(parts, |role, _, cx| role.note_write(cx));
    }

    pub(crate) fn set_has_disk(&mut self, has_disk: bool, parts: EngineState<'_>) {
        self.condition.set_write_error(!has_disk);
        self.follow_disk(parts);
    }

    pub(crate) const fn begin_write(&mut self, now: Duration) {
        self.condition.begin_write(now);
    }

    pub(crate) fn end_write(&mut self, parts: EngineState<'_>) {
        self.condition.end_write(parts.now.monotonic);
        self.follow_disk(parts);
    }

    pub(crate) const fn probe_pause(&self) -> Duration {
        self.condition.probe_pause()
    }

    pub(crate) const fn note_lost_node(&mut self) {
        self.condition.has_lost_node = true;
    }

    /// Refuses strict requests while the disk fails or hangs.
    fn follow_disk(&mut self, parts: EngineState<'_>) {
        if self.condition.has_disk() != self.has_disk() {
            self.common.journal.is_failing = !self.condition.has_disk();
            self.with_all(parts, |role, _, cx| role.note_write(cx));
        }
    }

    pub(crate) fn tick(&mut self, parts: EngineState<'_>) {
        self.condition
            .tick(self.phase == GatePhase::Retired, parts.now.monotonic);
        self.follow_disk(EngineState::new(parts.counts, parts.links, parts.now));
        self.common.copy_budget = COPY_BUDGET;
        let store = self.store;
        let roles = EngineState::new(parts.counts, parts.links, parts.now);
        self.with_all(roles, |role, row, cx| role.tick(row, store, cx));
        self.tick_unleased(parts);
    }

    /// Stops counting for good, and writes all counters.
    pub(crate) fn retire(&mut self, parts: EngineState<'_>) {
        self.phase = GatePhase::Retired;
        parts.links.outputs.push(Output::Report);
        self.common.journal.add_last_rows();
        self.with_all(parts, |role, _, cx| role.save(cx));
    }

    pub(crate) fn report(
        &mut self,
        (node, address): (NodeId, SocketAddr),
        requests: u64,
        unreached: Vec<GateId>,
        parts: EngineState<'_>,
    ) -> GateReport {
        let id = parts.links.me;
        let store = self.store;
        let now = parts.now;
        let (mut events, mut partitions) = (Vec::new(), Partition::all());
        self.with_all(parts, |role, row, cx| {
            let event = partitions.next().zip(role.event(row, cx));
            let version = row.version;
            events.extend(event.map(|(partition, kind)| RowEvent {
                partition,
                version,
                kind,
            }));
        });
        GateReport {
            gate: Gate {
                id,
                node,
                store,
                address,
            },
            at: Nanos(nanos(now.monotonic)),
            unix_s: now.unix.as_secs(),
            answered: self.lease.anchor,
            table: self.lease.table.version,
            requests,
            phase: self.phase,
            has_disk: self.has_disk(),
            health: self.condition.health(now.monotonic),
            events,
            last_table: self.last_table(now.monotonic),
            unreached,
        }
    }

    /// Rule 18, *new fleets*: returns the table for a leader that may have none.
    fn last_table(&self, now: Duration) -> Option<Shared<Table>> {
        if self.lease.holds(now) {
            return None;
        }
        let received = self.table().cloned().map(Shared::new);
        received.or_else(|| self.saved_table.clone())
    }

    fn with_role<T>(
        &mut self,
        partition: Partition,
        EngineState { counts, links, now }: EngineState<'_>,
        step: impl FnOnce(&mut Role, &Row, &mut Context<'_>) -> T,
    ) -> Option<T> {
        let (role, row) = (
            self.roles.get_mut(partition.index())?,
            self.lease.table.row(partition)?,
        );
        let common = &mut self.common;
        let result = step(
            role,
            row,
            &mut Context {
                common,
                counts,
                links,
                now,
            },
        );
        self.common.journal.flush(links, now);
        Some(result)
    }

    fn with_all(
        &mut self,
        EngineState { counts, links, now }: EngineState<'_>,
        mut step: impl FnMut(&mut Role, &Row, &mut Context<'_>),
    ) {
        let common = &mut self.common;
        let mut cx = Context {
            common,
            counts,
            links,
            now,
        };
        for (role, (_, row)) in self.roles.iter_mut().zip(&self.lease.table.rows) {
            step(role, row, &mut cx);
        }
        self.common.journal.flush(links, now);
    }
}

/// Returns true if a table continues another one.
fn is_newer(table: &Table, other: &Table) -> bool {
    table.seed == other.seed && table.position() > other.position()
}
