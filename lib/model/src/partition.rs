//! The partition table of a fleet, and the messages between gates and the leader about it.
//!
//! Every request key lies in one partition. A row of the table names the gate that counts it, and the gate
//! that has a copy of its counters.

use alloc::vec::Vec;
use core::{net::SocketAddr, time::Duration};

use crate::{
    clock::FleetClock,
    health::GateHealth,
    identity::{NodeId, Term},
    regions::Portion,
    shared::Shared,
    time::Nanos,
};

/// The number of partitions.
pub const PARTITIONS: usize = 256;
/// Maximum number of [gaps](Gap) in a row. Beyond it the oldest one can no longer be closed.
pub const MAX_GAPS: usize = 4;
/// Maximum number of running gates on a host. There are two while one replaces the other.
pub const MAX_GATES_PER_HOST: usize = 4;
/// Maximum number of gates in a table: an owner and two replicas in each row.
pub const MAX_NAMED_GATES: usize = 3 * PARTITIONS;

/// A 256th of all request keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Partition(pub u8);

impl Partition {
    /// Returns all partitions in order.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..=u8::MAX).map(Self)
    }

    /// Returns the number of its row.
    #[must_use]
    pub fn index(self) -> usize {
        usize::from(self.0)
    }
}

/// One run of a gate: a random number, so that a restarted gate continues no appointment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GateId(pub u64);

/// The file in which a gate stores counters: a random number in it. A lost or damaged file gets a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StoreId(pub u64);

/// The version of a table or a row. It grows with every change, also from one leader to the next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// The term of the leader that made the change.
    pub term: Term,
    /// The number of the change within the term.
    pub change: u64,
}

/// A running gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Gate {
    /// This run.
    pub id: GateId,
    /// Its host.
    pub node: NodeId,
    /// Its file of counters.
    pub store: StoreId,
    /// The address at which other gates reach it.
    pub address: SocketAddr,
}

/// A gate that receives the changes of a partition's counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    /// The gate.
    pub gate: Gate,
    /// The version that named it. Copies carry it, so a late copy for an earlier replica is refused.
    pub since: Version,
}

/// Counters that the owner lacks, because owner and backup failed together.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Gap {
    /// The files that have them, with their hosts. Either closes the gap.
    pub holders: Vec<(NodeId, StoreId)>,
    /// The time of the next appointment, in seconds since the Unix epoch. Later counts are complete. It is 0 in a
    /// [second file](Self::second_file).
    pub until_s: u64,
}

/// The gates of one partition.
///
/// Invariants: apart from `gaps`, the files of `owner` and `backup` cover every admission of a strict limit. A
/// moving row has a `backup`, and no `next_backup`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Row {
    /// The version of the last change.
    pub version: Version,
    /// A number that changes when an owner fails; 0 until the first one does.
    pub epoch: u64,
    /// The gate that counts.
    pub owner: Gate,
    /// A gate with all counters.
    pub backup: Option<Replica>,
    /// The gate that replaces `backup` once its copy is complete.
    pub next_backup: Option<Replica>,
    /// True if the owner hands the partition to its backup. Either of them counts then, never both.
    pub is_moving: bool,
    /// Missing counters, oldest first.
    pub gaps: Vec<Gap>,
}

impl Row {
    /// Returns the backup and the next backup.
    pub fn replicas(&self) -> impl Iterator<Item = Replica> + use<> {
        self.backup.into_iter().chain(self.next_backup)
    }

    /// Returns the owner and the gates of its replicas.
    pub fn gates(&self) -> impl Iterator<Item = Gate> + use<> {
        core::iter::once(self.owner).chain(self.replicas().map(|replica| replica.gate))
    }

    /// Returns the files of owner and backup, with their hosts.
    #[must_use]
    pub fn holders(&self) -> Vec<(NodeId, StoreId)> {
        let gates = core::iter::once(self.owner).chain(self.backup.map(|backup| backup.gate));
        gates.map(|gate| (gate.node, gate.store)).collect()
    }

    /// Returns true if the owner has received neither of the files with some counters.
    #[must_use]
    pub fn is_incomplete(&self) -> bool {
        !self.gaps.iter().all(Gap::is_second_file)
    }

    /// Returns true if a file has counters that the owner lacks.
    #[must_use]
    pub fn awaits(&self, store: StoreId) -> bool {
        self.gaps.iter().any(|gap| gap.is_closed_by(store))
    }
}

impl Gap {
    /// Returns the gap of an owner that has continued from one of two files. The other one is merged, since it may have
    /// more. No counter is known to be lost, so the gap ends with the gate that has this file.
    #[must_use]
    pub fn second_file(holder: (NodeId, StoreId)) -> Self {
        Self {
            holders: Vec::from([holder]),
            until_s: 0,
        }
    }

    /// Returns true for a [second file](Self::second_file).
    #[must_use]
    pub const fn is_second_file(&self) -> bool {
        self.until_s == 0
    }

    /// Returns true if a file has the missing counters.
    #[must_use]
    pub fn is_closed_by(&self, store: StoreId) -> bool {
        self.holders.iter().any(|&(_, holder)| holder == store)
    }
}

/// The origin of a table that a new fleet has made from the table in its gates' files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct TableOrigin {
    /// The time at which the new fleet began, in seconds since the Unix epoch; 0 if it had no predecessor.
    pub since_s: u64,
    /// The [position](Table::position) of the newest earlier table that it knows.
    pub source: (u64, Version),
}

/// The partition table, or those of its rows that changed after a version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Table {
    /// The version of the last change.
    pub version: Version,
    /// The secret from which all gates derive keys.
    pub seed: [u64; 2],
    /// The number of gates. Each enforces this part of a limit whose owner it cannot reach.
    pub gates: u32,
    /// True if some gate can take partitions, so that a stopping gate has reason to wait.
    pub has_successor: bool,
    /// True until all owners have had a disk at once. Strict limits admit nothing before, so no gap can arise.
    pub awaits_disks: bool,
    /// Its origin.
    pub origin: TableOrigin,
    /// The fleet's part of the worldwide limits, to which owners confine their charges; `None` outside a world.
    pub portion: Option<Shared<Portion>>,
    /// The rows, in the order of their partitions.
    pub rows: Vec<(Partition, Row)>,
}

impl Table {
    /// Returns a partition's row in a whole table.
    #[must_use]
    pub fn row(&self, partition: Partition) -> Option<&Row> {
        self.rows.get(partition.index()).map(|(_, row)| row)
    }

    /// Returns its place among all tables with its seed. Terms, and so versions, begin anew in a new fleet.
    #[must_use]
    pub const fn position(&self) -> (u64, Version) {
        (self.origin.since_s, self.version)
    }

    /// Returns true if both tables are of one fleet, so that their versions can be compared.
    #[must_use]
    pub fn is_of_fleet_of(&self, other: &Self) -> bool {
        (self.seed, self.origin.since_s) == (other.seed, other.origin.since_s)
    }

    /// Returns true if a row names a file, or lacks its counters.
    #[must_use]
    pub fn needs(&self, store: StoreId) -> bool {
        let mut rows = self.rows.iter();
        rows.any(|(_, row)| row.awaits(store) || row.gates().any(|gate| gate.store == store))
    }

    /// Returns the table without the rows that `base` has already.
    #[must_use]
    pub fn changes_after(&self, base: Version) -> Self {
        let changed = self.rows.iter().filter(|(_, row)| row.version > base);
        Self {
            rows: changed.cloned().collect(),
            portion: self.portion.clone(),
            ..*self
        }
    }
}

/// The state of a gate between its start and its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum GatePhase {
    /// It takes partitions.
    Serving,
    /// It is about to stop, and hands its partitions over.
    Leaving,
    /// It will never count again, and only asks other gates.
    Retired,
}

/// A gate's report, sent each tick.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct GateReport {
    /// The sender.
    pub gate: Gate,
    /// Its boot clock: the start of the next lease.
    pub at: Nanos,
    /// Its wall clock, in seconds since the Unix epoch.
    pub unix_s: u64,
    /// The start of the latest [`GateLease`] that it received.
    pub answered: Option<Nanos>,
    /// The version of its table.
    pub table: Version,
    /// The number of charges that its own clients have caused.
    pub requests: u64,
    /// Its phase.
    pub phase: GatePhase,
    /// False while it cannot write its file.
    pub has_disk: bool,
    /// Its further condition.
    pub health: GateHealth,
    /// Facts that call for a change of a row. They are repeated until the row has changed.
    pub events: Vec<RowEvent>,
    /// Its latest table, or the one in its file, while it has no lease. A leader without a table continues it.
    pub last_table: Option<Shared<Table>>,
    /// The gates to which it has tried in vain to open a direct link: at most [`MAX_NAMED_GATES`], in order.
    pub unreached: Vec<GateId>,
}

/// A gate's statement about one version of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RowEvent {
    /// The partition.
    pub partition: Partition,
    /// The version of its row.
    pub version: Version,
    /// The statement.
    pub kind: RowEventKind,
}

/// The content of a [`RowEvent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RowEventKind {
    /// From the owner: the next backup has all counters, and strict answers wait for it from now on.
    Copied,
    /// From the owner: this replica does not answer.
    Silent(GateId),
    /// From the owner: it has stored the counters of this file.
    Recovered(StoreId),
    /// From the backup of a moving row: it counts the partition.
    Taken,
    /// From the backup of a moving row: it will never accept this hand-over.
    Declined,
}

/// The gates of one host, in its node's report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct HostGates {
    /// The reports that have arrived since the node's last one.
    pub reports: Vec<GateReport>,
    /// Gates whose process has ended recently.
    pub ended: Vec<GateId>,
}

/// The leader's message to a gate, after a commit.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct GateLease {
    /// The receiver.
    pub gate: GateId,
    /// The gate's timestamp from which the lease runs.
    pub anchor: Nanos,
    /// The length of the lease; zero until the gate has reported that these messages arrive.
    pub lease: Duration,
    /// The version of the table. The lease is valid with no older one.
    pub version: Version,
    /// The table that the gate has reported; the default version if `changes` is the whole table.
    pub base: Version,
    /// The changes after `base`; `None` if there are none.
    pub changes: Option<Shared<Table>>,
    /// True if the gate is outside the largest group of gates that reach each other.
    pub is_cut_off: bool,
    /// The leader's verdict on the gate's host.
    pub verdict: HostVerdict,
    /// The median of the wall clocks, as in a commit. The gate's node adds it.
    pub boot_unix_ms: Option<i64>,
}

/// The faults of a gate's host that only a comparison with other hosts shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HostVerdict {
    /// True if its responses keep arriving late, as with lost packets.
    pub is_lossy: bool,
    /// True if its wall clock is far from the median.
    pub has_wrong_clock: bool,
}

impl GateLease {
    /// Returns the clock of the gate's node. A node passes on no lease without the fleet's time, but a notice.
    #[must_use]
    pub fn clock(&self) -> Option<FleetClock> {
        let own = (self.anchor != Nanos::ZERO).then_some(FleetClock::Own);
        self.boot_unix_ms.map(FleetClock::Median).or(own)
    }

    /// Returns a message without a lease or a table, by which a node tells its gate whether the host is cut off.
    #[must_use]
    pub fn notice(gate: GateId, is_cut_off: bool) -> Self {
        Self {
            gate,
            anchor: Nanos::ZERO,
            lease: Duration::ZERO,
            version: Version::default(),
            base: Version::default(),
            changes: None,
            is_cut_off,
            verdict: HostVerdict::default(),
            boot_unix_ms: None,
        }
    }
}
