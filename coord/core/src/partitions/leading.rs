//! The partition table during one term.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

use weir_model::{
    Nanos, NodeId, Term,
    message::Shared,
    partition::{
        Gap, GateLease, GatePhase, GateReport, HostGates, PARTITIONS, Partition, Row, RowEventKind,
        Table, TableOrigin, Version,
    },
    regions::Portion,
};

use super::{
    accusations,
    gates::{GateState, GateView, Gates, HostFacts},
    groups,
    origin::{self, Offers},
    placement::Placement,
    portion::PortionRollout,
    rows,
    strict_since::StrictSince,
};
use crate::{
    rules::{Mutation, Rules},
    timing::{Timing, lease_expiry_wait_for},
};

/// The leases after W for which the first table waits for registered nodes. Then it is made without them.
const FURTHER_LEASES: u32 = 2;

/// The table, and the gates that report to this leader. A fleet has no table before its first gate.
#[derive(Clone, Debug, Hash)]
pub struct Partitions {
    term: Term,
    /// The number of rows of a new table.
    row_count: usize,
    table: Option<Table>,
    /// The table of the latest proposal.
    proposed: Option<Shared<Table>>,
    /// The version of the table in which the placement last found nothing to improve.
    placed: Option<Version>,
    gates: Gates,
    /// The tables of an earlier fleet, until this one has a table.
    offers: Offers,
    /// The end of the wait for further offers.
    offers_due: Option<Nanos>,
    portion: PortionRollout,
}

impl Partitions {
    /// Starts a term without a table.
    #[must_use]
    pub fn new(term: Term, rules: Rules) -> Self {
        Self {
            term,
            row_count: PARTITIONS,
            table: None,
            proposed: None,
            placed: None,
            gates: Gates::new(rules),
            offers: Offers::default(),
            offers_due: None,
            portion: PortionRollout::default(),
        }
    }

    /// Makes a new table smaller than [`PARTITIONS`], for simulations.
    pub fn set_row_count(&mut self, rows: usize) {
        self.row_count = rows.min(PARTITIONS);
    }

    /// Adopts the table of an earlier term, unless a newer one was adopted before.
    pub fn adopt(&mut self, table: &Table) {
        if (self.table.as_ref()).is_none_or(|known| known.version < table.version) {
            self.table = Some(table.clone());
        }
    }

    /// Begins the term: no earlier leader can commit from `now` on, and none had a lease above `lease`.
    pub fn begin(&mut self, lease: Duration, now: Nanos) {
        if !self.gates.rules.breaks(Mutation::OwnerLeaseForgotten) {
            self.gates.inherited_end = now + lease_expiry_wait_for(lease);
        }
        // Voters may have a table with more changes that was never committed. This one supersedes it.
        if let Some(table) = &mut self.table {
            table.version = Version {
                term: self.term,
                change: 0,
            };
        }
    }

    /// Sets this node's copy of the fleet's portion, which is `None` outside a world. Leaving a world raises `revision` too.
    pub fn set_portion(&mut self, revision: u64, portion: Option<&Portion>) {
        self.portion.set(revision, portion);
    }

    /// Returns true if no gate can admit a strict request under a portion below this revision any more.
    #[must_use]
    pub fn enforces(&self, revision: u64, now: Nanos) -> bool {
        match self.table {
            Some(_) => self.portion.is_enforced(revision, &self.gates, now),
            None => self.gates.all.is_empty(),
        }
    }

    /// Stores the reports of a host's gates. Returns true if [`Self::update`] should run at once.
    pub fn record(
        &mut self,
        node: NodeId,
        facts: HostFacts,
        host: &HostGates,
        timing: Timing,
        now: Nanos,
    ) -> bool {
        let mut has_news = false;
        for &gate in &host.ended {
            has_news |= self.gates.record_end(node, gate, now);
        }
        for report in host.reports.iter().filter(|one| one.gate.node == node) {
            if !self.catch_up(report) || !self.gates.record(report, facts, timing, now) {
                continue;
            }
            self.record_last_table(report);
            has_news |= report.phase == GatePhase::Leaving;
            // Before the term begins, a newer table may still arrive.
            let table = self.table.as_mut();
            let Some(table) = table.filter(|table| table.version.term == self.term) else {
                continue;
            };
            for event in &report.events {
                if let Some((_, row)) = table.rows.get_mut(event.partition.index())
                    && row.version == event.version
                    && match event.kind {
                        RowEventKind::Silent(gate)
                            if row.backup.is_some_and(|one| one.gate.id == gate) =>
                        {
                            accusations::is_upheld(&self.gates, report, gate, timing, now)
                        }
                        _ => true,
                    }
                    && let Some(mut next) = rows::after_event(row, report.gate.id, event.kind)
                {
                    if let RowEventKind::Recovered(first) = event.kind {
                        let runs =
                            |store| store != first && self.gates.can_send(store, timing, now);
                        rows::await_second_files(row, &mut next, runs);
                    }
                    table.version.change += 1;
                    *row = next;
                    row.version = table.version;
                    has_news = true;
                }
            }
        }
        has_news
    }

    /// Applies a table of the earlier fleet that arrives late. Returns false if that has to wait. The gate must
    /// not get this fleet's table meanwhile, or it would drop the counters that no row asks it for.
    fn catch_up(&mut self, report: &GateReport) -> bool {
        let both = self.table.as_mut().zip(report.last_table.as_deref());
        let Some((table, earlier)) =
            both.filter(|(table, earlier)| origin::is_overlooked(earlier, table))
        else {
            return true;
        };
        if table.version.term != self.term || table.rows.iter().any(|(_, row)| row.is_moving) {
            return false;
        }
        let named = table.rows.iter().flat_map(|(_, row)| row.gates());
        let known = self.gates.all.values().map(|state| state.gate);
        let joined: BTreeSet<_> = named.chain(known).map(|gate| gate.store).collect();
        let sender = report.gate.store;
        origin::catch_up(table, earlier, sender, |store| joined.contains(&store));
        true
    }

    /// Notes the table of a gate without a lease, if that is of another fleet or the term has not begun.
    fn record_last_table(&mut self, report: &GateReport) {
        let Some(last) = &report.last_table else {
            return;
        };
        // Gates have only committed tables. Restarted voters and a restored ZooKeeper may lack the last one.
        let is_continuation = self
            .table
            .as_ref()
            .is_some_and(|table| table.seed == last.seed && table.position() < last.position());
        if is_continuation && last.version.term < self.term {
            // The table of a term that has begun has a later version.
            self.adopt(last);
        }
        match &self.table {
            Some(table) if table.is_of_fleet_of(last) => return,
            None if last.rows.len() == self.row_count => {
                self.offers.record(last, report.gate.store);
            }
            _ => {}
        }
        // Its version is no base for changes, even if it has the number of this term.
        if let Some(state) = self.gates.all.get_mut(&report.gate.id) {
            state.table = Version::default();
        }
    }

    /// Returns true if there is no table, and the nodes of an earlier fleet still have time to repair ZooKeeper.
    pub(crate) fn awaits_nodes(&self, timing: Timing, now: Nanos) -> bool {
        self.table.is_none() && now < self.gates.inherited_end + timing.lease * FURTHER_LEASES
    }

    /// Returns true if a partition has no owner, and may get one when the leases of earlier terms have ended.
    pub(crate) fn awaits_earlier_leases(&self, timing: Timing, now: Nanos) -> bool {
        let mut rows = self.table.iter().flat_map(|table| &table.rows);
        // The appointment needs a tick, and its commit another.
        now < self.gates.inherited_end + timing.tick * 2
            && rows.any(|(_, row)| self.gates.live(row.owner.id, timing, now).is_none())
    }

    /// Replaces failed owners, and improves the placement. `is_member` is true for the hosts of the roster.
    pub fn update(&mut self, is_member: impl Fn(NodeId) -> bool, timing: Timing, now: Nanos) {
        if let Some(table) = &self.table {
            self.gates.evict_lossy(table, timing, now);
        }
        let census = self.gates.tick(timing, now);
        if self.table.is_none() {
            self.table = self.first_table(timing, now);
        }
        let Some(table) = &mut self.table else {
            return;
        };
        self.offers = Offers::default();
        if census.has_news {
            groups::mark_cut_off(&mut self.gates, table);
        }
        // Only a gate with the fleet's time is live.
        let any_gate = (self.gates.all.values()).find(|state| state.is_live(timing, now));
        let unix_s = any_gate.map_or(0, |state| state.unix_s(now));
        let origin = table.origin;
        let can_send = |store| self.gates.can_send(store, timing, now);
        let is_awaited = |gap: &Gap| {
            if gap.is_second_file() {
                return gap.holders.iter().any(|&(_, store)| can_send(store));
            }
            gap.holders.iter().any(|&(node, _)| is_member(node))
                || origin::is_awaited(gap, origin, unix_s)
        };
        let next = Version {
            change: table.version.change + 1,
            ..table.version
        };
        // Only the row of a lost owner needs a spare gate, and most ticks have none.
        let is_lost = |(_, row): &(_, Row)| self.gates.is_gone(row.owner.id, timing, now);
        let mut placement = table
            .rows
            .iter()
            .any(is_lost)
            .then(|| Placement::new(table, &self.gates));
        let mut has_changed = self.portion.update(table);
        for (_, row) in &mut table.rows {
            let spare = || self.gates.all.get(&placement.as_mut()?.take_spare()?);
            let mut appointed = rows::after_failure(row, &self.gates, spare, timing, now);
            if let Some(next) = &mut appointed {
                rows::await_second_files(row, next, can_send);
            }
            let changed = appointed.or_else(|| rows::without_abandoned_gaps(row, is_awaited));
            if let Some(changed) = changed {
                *row = changed;
                (row.version, has_changed) = (next, true);
            }
        }
        if table.awaits_disks {
            table.rows.iter_mut().for_each(|(_, row)| row.gaps.clear());
            let mut owners = table
                .rows
                .iter()
                .map(|(_, row)| self.gates.live(row.owner.id, timing, now));
            table.awaits_disks = !owners.all(|owner| owner.is_some_and(|owner| owner.has_disk));
            has_changed |= !table.awaits_disks;
        }
        // Gates that have not reported to this leader yet still count.
        let is_complete = now >= self.gates.inherited_end;
        let gates = census
            .running
            .max(if is_complete { 1 } else { table.gates });
        let has_successor = census.has_successor || (table.has_successor && !is_complete);
        has_changed |= (gates, has_successor) != (table.gates, table.has_successor);
        (table.gates, table.has_successor) = (gates, has_successor);
        if has_changed || census.has_news || self.placed != Some(table.version) {
            has_changed |= Placement::new(table, &self.gates).improve(table, &mut self.gates, next);
            self.placed = (!has_changed).then_some(table.version);
        }
        if has_changed {
            table.version = next;
        }
    }

    /// Returns the continuation of the gates' table, or else a table in which one gate owns everything.
    fn first_table(&mut self, timing: Timing, now: Nanos) -> Option<Table> {
        let runs = |state: &&GateState| state.is_reporting(timing, now) && !state.has_stopped();
        let has_table = |state: &GateState| state.table != Version::default();
        if self.offers.best().is_some() || self.gates.all.values().any(has_table) {
            // A gate that has kept running offers its table when its lease has ended.
            let due = (self.offers_due).get_or_insert(now + timing.lease_expiry_wait());
            if now < self.gates.inherited_end.max(*due) {
                return None;
            }
        }
        let first = self.gates.all.values().find(runs)?;
        let (owner, has_disk) = (first.gate, first.has_disk);
        let unix_s = first.unix_s(now);
        self.gates.treat_as_new(now);
        let version = Version {
            term: self.term,
            change: 0,
        };
        if let Some(earlier) = self.offers.best() {
            let running = self.gates.all.values().filter(runs);
            let by_file: BTreeMap<_, _> = running.map(|one| (one.gate.store, one.gate)).collect();
            let holder = |store| by_file.get(&store).copied();
            let mut table = origin::continued(earlier, version, holder, owner, unix_s);
            for ((_, row), (_, next)) in earlier.rows.iter().zip(&mut table.rows) {
                rows::await_second_files(row, next, |store| {
                    self.gates.can_send(store, timing, now)
                });
            }
            return Some(table);
        }
        let row = |partition| (partition, rows::first(owner, version));
        Some(Table {
            version,
            seed: [owner.id.0, owner.store.0],
            gates: 1,
            has_successor: true,
            awaits_disks: !has_disk,
            origin: TableOrigin::default(),
            portion: None,
            rows: Partition::all().take(self.row_count).map(row).collect(),
        })
    }

    /// Returns true if the table has changed since the latest proposal.
    #[must_use]
    pub fn has_news(&self) -> bool {
        let proposed = self.proposed.as_ref().map(|table| table.version);
        self.table.as_ref().map(|table| table.version) != proposed
    }

    /// Notes the table and the leases of a new proposal.
    pub fn propose(&mut self, timing: Timing, now: Nanos) {
        if self.has_news() {
            self.proposed = self.table.clone().map(Shared::new);
        }
        self.gates.propose(timing, now);
    }

    /// Returns the table of the latest proposal.
    #[must_use]
    pub const fn proposed(&self) -> Option<&Shared<Table>> {
        self.proposed.as_ref()
    }

    /// Passes the leases of the latest proposal to `send`, once. Call it when a majority of voters has voted for
    /// the proposal and stores its table.
    pub fn commit(&mut self, mut send: impl FnMut(NodeId, GateLease)) {
        let Some(table) = &self.proposed else {
            return;
        };
        self.portion.commit(table);
        let mut changes = BTreeMap::from([(Version::default(), table.clone())]);
        for state in self.gates.all.values_mut() {
            let Some((anchor, lease)) = state.proposed.take() else {
                continue;
            };
            let is_known = state.table.term == self.term && state.table <= table.version;
            let base = if is_known {
                state.table
            } else {
                Version::default()
            };
            let changes = (base != table.version).then(|| {
                let after_base = || Shared::new(table.changes_after(base));
                changes.entry(base).or_insert_with(after_base).clone()
            });
            let lease = GateLease {
                gate: state.gate.id,
                anchor,
                lease,
                version: table.version,
                base,
                changes,
                is_cut_off: state.is_cut_off,
                verdict: state.host.verdict,
                boot_unix_ms: None,
            };
            send(state.gate.node, lease);
        }
    }

    /// Returns the hosts whose files have missing counters of strict limits, each with the number of partitions that
    /// lack them.
    #[must_use]
    pub fn awaited_hosts(&self, since: StrictSince) -> BTreeMap<NodeId, u32> {
        let mut awaited = BTreeMap::new();
        for (_, row) in self.table.iter().flat_map(|table| &table.rows) {
            for node in since.missing_hosts(row).collect::<BTreeSet<_>>() {
                *awaited.entry(node).or_default() += 1;
            }
        }
        awaited
    }

    /// Returns true if a host may have counters of strict limits in its files that no other gate has taken over.
    #[must_use]
    pub fn needs_files_of(&self, node: NodeId, since: StrictSince) -> bool {
        let mut rows = self.strict_rows(since);
        rows.any(|row| {
            since.missing_hosts(row).any(|host| host == node)
                || row.gates().any(|gate| gate.node == node)
        })
    }

    /// Returns the hosts because of which strict limits refuse requests: those with missing counters, and owners
    /// that do not report or cannot write.
    #[must_use]
    pub fn blocking_hosts(
        &self,
        since: StrictSince,
        timing: Timing,
        now: Nanos,
    ) -> BTreeSet<NodeId> {
        let mut blocking = BTreeSet::new();
        for row in self.strict_rows(since) {
            blocking.extend(since.missing_hosts(row));
            let owner = self.gates.live(row.owner.id, timing, now);
            if !owner.is_some_and(|owner| owner.has_disk) {
                blocking.insert(row.owner.node);
            }
        }
        blocking
    }

    /// Returns all rows, or none if there is no strict limit.
    fn strict_rows(&self, since: StrictSince) -> impl Iterator<Item = &Row> {
        let tables = self
            .table
            .iter()
            .filter(move |_| since != StrictSince::NO_STRICT_LIMIT);
        tables.flat_map(|table| &table.rows).map(|(_, row)| row)
    }

    /// Returns the gates that run or own partitions.
    #[must_use]
    pub fn view(&self, since: StrictSince, timing: Timing, now: Nanos) -> Vec<GateView> {
        let running = self
            .gates
            .all
            .values()
            .filter(|state| state.runs(timing, now));
        let mut views: BTreeMap<_, _> = running
            .map(|state| (state.gate.id, state.view(timing, now)))
            .collect();
        for (_, row) in self.table.iter().flat_map(|table| &table.rows) {
            let owner = views.entry(row.owner.id);
            let owner = owner.or_insert_with(|| GateView::silent(row.owner));
            owner.partitions += 1;
            owner.incomplete += u32::from(since.missing_hosts(row).next().is_some());
            if let Some(backup) = row.backup.and_then(|backup| views.get_mut(&backup.gate.id)) {
                backup.backups += 1;
            }
        }
        views.into_values().collect()
    }
}
