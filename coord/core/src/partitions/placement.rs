//! The choice of owners and backups. A gate's number of partitions follows the requests that it receives.
//!
//! A partition moves in three steps, each with a commit: its destination becomes the next backup, then the backup,
//! then the owner. So a partition keeps a complete copy all the way.

use alloc::{collections::BTreeSet, vec::Vec};

use weir_model::partition::{Gate, GateId, GatePhase, Replica, Row, Table, Version};

use super::gates::{GateState, Gates};
use crate::{rules::Mutation, voters::Zone};

/// The fractions of a partition in which parts are computed.
const WHOLE: i64 = 1 << 16;
/// A gate sheds partitions once it has one part in this number more than its own.
const EXCESS_DIVISOR: i64 = 4;
/// Maximum number of copies that run at once for the sake of balance. Copies for a missing backup and for a
/// stopping gate are not limited here; each gate sends one after the other.
const MAX_BALANCING_COPIES: usize = 64;

/// The number of healthy hosts beside which a gate that was sick waits for a healthy minute. With fewer, partitions
/// would lack a backup meanwhile.
const HOSTS_WITHOUT_RECOVERING: usize = 2;

/// The risk that two gates fail together, from the highest to the lowest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Distance {
    SameHost,
    SameZone,
    Apart,
}

/// A live gate.
#[derive(Clone, Copy)]
struct Candidate {
    gate: Gate,
    is_leaving: bool,
    zone: Option<Zone>,
    /// Its rank for placement: a disk counts first, then links to the other gates, then health, then a host in
    /// service; `None` if it stops.
    rank: Option<(bool, bool, bool, bool)>,
    /// The number of partitions of which it is the backup, or about to be.
    backups: usize,
    load: u32,
    /// True if it should have partitions and copies.
    is_wanted: bool,
    /// Its part of all partitions, and those that it has or is about to have, both times [`WHOLE`].
    part: i64,
    owned: i64,
    is_shedding: bool,
}

impl Candidate {
    /// Returns `None` unless the gate is live.
    fn new(state: &GateState, needs_recovering: bool) -> Option<Self> {
        let standing = state.standing?;
        let is_well = !standing.is_sick && (needs_recovering || !standing.is_recovering);
        let rank = (
            standing.has_disk,
            !state.is_cut_off,
            is_well,
            !standing.is_drained,
        );
        Some(Self {
            gate: state.gate,
            is_leaving: standing.phase == GatePhase::Leaving,
            rank: (standing.phase == GatePhase::Serving).then_some(rank),
            zone: standing.zone,
            backups: 0,
            load: state.load,
            is_wanted: false,
            part: 0,
            owned: 0,
            is_shedding: state.is_shedding,
        })
    }

    fn distance(&self, other: &Self) -> Distance {
        if self.gate.node == other.gate.node {
            Distance::SameHost
        } else if self.zone.is_some() && self.zone == other.zone {
            Distance::SameZone
        } else {
            Distance::Apart
        }
    }

    const fn lacks(&self) -> i64 {
        self.part - self.owned
    }

    const fn sheds(&self) -> bool {
        self.is_shedding && -self.lacks() >= WHOLE
    }
}

/// The live gates with their parts, ordered by identity.
pub(super) struct Placement(Vec<Candidate>);

impl Placement {
    /// Divides the partitions between the gates that serve. Drained hosts, and gates that are cut off, sick or
    /// without a disk, get some only if there are no others.
    pub(super) fn new(table: &Table, gates: &Gates) -> Self {
        let mut candidates = Vec::with_capacity(gates.all.len());
        let needs_recovering = !has_healthy_hosts(gates);
        candidates.extend(
            gates
                .all
                .values()
                .filter_map(|state| Candidate::new(state, needs_recovering)),
        );
        let best = candidates.iter().filter_map(|one| one.rank).max();
        let (mut wanted, mut load) = (0, 0);
        for candidate in &mut candidates {
            candidate.is_wanted = best.is_some() && candidate.rank == best;
            wanted += u64::from(candidate.is_wanted);
            load += u64::from(candidate.is_wanted) * u64::from(candidate.load);
        }
        let all = table.rows.len() as u64 * WHOLE as u64;
        for candidate in candidates.iter_mut().filter(|one| one.is_wanted) {
            let part = (all * u64::from(candidate.load)).checked_div(load);
            candidate.part = part.unwrap_or_else(|| all / wanted) as i64;
        }
        let mut placement = Self(candidates);
        for (_, row) in &table.rows {
            let backup = row.backup.filter(|_| row.is_moving);
            let owner = backup.map_or(row.owner, |backup| backup.gate);
            if let Some(index) = placement.index(owner.id) {
                placement.0[index].owned += WHOLE;
            }
            let copy = row.next_backup.or(row.backup).map(|replica| replica.gate);
            let copy = backup.map_or(copy, |_| Some(row.owner));
            if let Some(index) = copy.and_then(|gate| placement.index(gate.id)) {
                placement.0[index].backups += 1;
            }
        }
        placement
    }

    /// Returns true if some gate can take partitions.
    fn has_successor(&self) -> bool {
        self.0.iter().any(|candidate| candidate.is_wanted)
    }

    /// Returns the gate that lacks the most partitions, and counts one more for it.
    pub(super) fn take_spare(&mut self) -> Option<GateId> {
        let wanted = self.0.iter_mut().filter(|candidate| candidate.is_wanted);
        let spare = wanted.max_by_key(|candidate| candidate.lacks())?;
        spare.owned += WHOLE;
        Some(spare.gate.id)
    }

    /// Starts moves and copies. Changed rows get the version `next`; returns true if there are any.
    pub(super) fn improve(mut self, table: &mut Table, gates: &mut Gates, next: Version) -> bool {
        for candidate in &mut self.0 {
            let is_far_above = -candidate.lacks() >= WHOLE + candidate.part / EXCESS_DIVISOR;
            let was_shedding = candidate.is_shedding;
            candidate.is_shedding = is_far_above || candidate.sheds();
            if candidate.is_shedding != was_shedding
                && let Some(state) = gates.all.get_mut(&candidate.gate.id)
            {
                state.is_shedding = candidate.is_shedding;
            }
        }
        // A move leaves the old owner as the backup, so backups are spread once no partition has to move.
        let is_calm = !self.0.iter().any(Candidate::sheds);
        let wanted = self.0.iter().filter(|one| one.is_wanted);
        let fewest = wanted
            .clone()
            .map(|one| one.backups)
            .min()
            .unwrap_or_default();
        let tolerance = 1 + table.rows.len() / wanted.count().max(1) / EXCESS_DIVISOR as usize;
        let mut copies = 0;
        for (_, row) in &table.rows {
            if let Some(next_backup) = row.next_backup {
                copies += usize::from(self.transfer(row.owner, next_backup.gate) || is_calm);
            }
        }
        let is_idle = |row: &&mut Row| !row.is_moving && row.next_backup.is_none();
        let mut has_changed = false;
        for row in table.rows.iter_mut().map(|(_, row)| row).filter(is_idle) {
            if let Some(backup) = row.backup
                && self.transfer(row.owner, backup.gate)
            {
                (row.is_moving, row.version, has_changed) = (true, next, true);
            }
        }
        let rows = table.rows.iter_mut().map(|(_, row)| row).filter(is_idle);
        for (index, row) in rows.enumerate() {
            let Some(owner) = self.index(row.owner.id).map(|index| self.0[index]) else {
                continue;
            };
            let may_move = owner.sheds() && (owner.is_leaving || copies < MAX_BALANCING_COPIES);
            let destination = may_move.then(|| self.destination(row)).flatten();
            copies += usize::from(destination.is_some());
            let spread = index.wrapping_add(next.change as usize);
            let mut next_backup = destination.or_else(|| self.better_backup(row, &owner, spread));
            if next_backup.is_none() && is_calm && copies < MAX_BALANCING_COPIES {
                next_backup = self.less_loaded_backup(row, &owner, fewest, tolerance);
                copies += usize::from(next_backup.is_some());
            }
            if let Some(gate) = next_backup {
                row.next_backup = Some(Replica { gate, since: next });
                if gates.rules.breaks(Mutation::IncompleteBackupNamed) {
                    row.backup = row.next_backup.take();
                }
            } else if row
                .backup
                .take_if(|backup| self.is_leaving(backup))
                .is_none()
            {
                continue;
            }
            (row.version, has_changed) = (next, true);
        }
        has_changed
    }

    fn index(&self, gate: GateId) -> Option<usize> {
        let found = self.0.binary_search_by_key(&gate, |one| one.gate.id);
        found.ok()
    }

    fn is_leaving(&self, backup: &Replica) -> bool {
        let index = self.index(backup.gate.id);
        self.has_successor() && index.is_some_and(|index| self.0[index].is_leaving)
    }

    /// Counts a partition for another gate, if that is an improvement. A stopping gate gives to any other.
    fn transfer(&mut self, from: Gate, to: Gate) -> bool {
        let Some(from) = self.index(from.id).filter(|&from| self.0[from].sheds()) else {
            return false;
        };
        let Some(to) = self.index(to.id) else {
            return false;
        };
        let (giver, taker) = (self.0[from], self.0[to]);
        let is_better = taker.is_wanted && (taker.lacks() > 0 || giver.is_leaving);
        if is_better {
            self.0[from].owned -= WHOLE;
            self.0[to].owned += WHOLE;
        }
        is_better
    }

    /// Returns the gate that lacks the most partitions and can take this one, and counts it there.
    fn destination(&mut self, row: &Row) -> Option<Gate> {
        let able = self.0.iter().filter(|one| can_copy(one, row));
        let gate = able.max_by_key(|candidate| candidate.lacks())?.gate;
        self.transfer(row.owner, gate).then_some(gate)
    }

    /// Returns a gate that is a better backup than the present one. The search begins at `spread`, so that
    /// copies lie on many gates, and another gate is tried after a failure.
    fn better_backup(&mut self, row: &Row, owner: &Candidate, spread: usize) -> Option<Gate> {
        let mut present = Distance::SameHost;
        if let Some(backup) = row.backup {
            // The owner reports a backup that has failed.
            let backup = self.0[self.index(backup.gate.id)?];
            if backup.is_wanted {
                present = backup.distance(owner);
            }
        }
        let (before, from) = self.0.split_at(spread % self.0.len());
        let at = |distance| {
            from.iter()
                .chain(before)
                .find(|one| one.distance(owner) == distance && can_copy(one, row))
        };
        let better = [Distance::Apart, Distance::SameZone].into_iter();
        let gate = better
            .filter(|distance| *distance > present)
            .find_map(at)?
            .gate;
        self.count_backup(row, gate)
    }

    /// Returns a gate that has far fewer backups than the present one, and is as far from the owner. No gate has
    /// fewer than `fewest`.
    fn less_loaded_backup(
        &mut self,
        row: &Row,
        owner: &Candidate,
        fewest: usize,
        tolerance: usize,
    ) -> Option<Gate> {
        let present = self.0[self.index(row.backup?.gate.id)?];
        let most = present
            .backups
            .checked_sub(tolerance + 1)
            .filter(|most| *most >= fewest)?;
        let least_distance = present.distance(owner).max(Distance::SameZone);
        let able = self.0.iter().filter(|one| {
            one.backups <= most && one.distance(owner) >= least_distance && can_copy(one, row)
        });
        let gate = able.min_by_key(|one| one.backups)?.gate;
        self.count_backup(row, gate)
    }

    /// Counts a row's backup for the gate that will replace the present one, and returns that gate.
    fn count_backup(&mut self, row: &Row, next: Gate) -> Option<Gate> {
        if let Some(present) = row.backup.and_then(|backup| self.index(backup.gate.id)) {
            self.0[present].backups -= 1;
        }
        let index = self.index(next.id)?;
        self.0[index].backups += 1;
        Some(next)
    }
}

/// Returns true if enough hosts have a serving gate that has been healthy for a minute.
fn has_healthy_hosts(gates: &Gates) -> bool {
    let is_healthy = |state: &&GateState| {
        let standing = state.standing.filter(|_| !state.is_cut_off);
        standing.is_some_and(|one| {
            one.phase == GatePhase::Serving && !(one.is_sick || one.is_recovering || one.is_drained)
        })
    };
    let mut hosts = BTreeSet::new();
    let mut healthy = gates.all.values().filter(is_healthy);
    healthy.any(|state| hosts.insert(state.gate.node) && hosts.len() >= HOSTS_WITHOUT_RECOVERING)
}

/// Returns true if a gate can become the next backup. A copy would overwrite the counters of a gap.
fn can_copy(candidate: &Candidate, row: &Row) -> bool {
    candidate.is_wanted
        && row.gates().all(|gate| gate.id != candidate.gate.id)
        && !row.awaits(candidate.gate.store)
}
