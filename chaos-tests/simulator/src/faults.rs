//! The counts and the schedule of random faults.

/// Counts of injected faults, and their schedule.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    /// Daemons killed.
    pub crashes: u64,
    /// Hosts that lost power.
    pub reboots: u64,
    /// Daemons stopped for a while.
    pub pauses: u64,
    /// Partitions, one way or both.
    pub partitions: u64,
    /// Times that ZooKeeper lost its quorum.
    pub outages: u64,
    /// Sessions that expired early.
    pub expiries: u64,
    /// Times that a host lacked disk space or memory.
    pub shortages: u64,
    /// Policies written.
    pub policies: u64,
    /// Requested removals of members.
    pub removals: u64,
    /// Factor for the mean time between faults; 1 is the most frequent.
    pub rarity: u64,
    /// First tick without new faults; from then on the fleet has to recover.
    pub calm_from_tick: Option<u64>,
}

/// Fault-free ticks at the end of some runs.
pub const CALM_TICKS: u64 = 250;
/// Fault-free ticks after which a fleet has to work again: a killed daemon restarts within 8 s, its session
/// ends after 5 s, and voters abstain for W.
pub const RECOVERY_TICKS: u64 = 200;

/// Values of `rarity`; the seed of a run chooses one.
pub const RARITIES: [u64; 5] = [1, 4, 12, 40, 120];
