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
    /// Hosts that were replaced by new ones.
    pub replacements: u64,
    /// Restarts of all hosts together.
    pub full_restarts: u64,
    /// Times that ZooKeeper was restored from a copy, or came back empty.
    pub data_losses: u64,
    /// State files of daemons that were cut short or missing.
    pub lost_files: u64,
    /// Ticks for which the fleet has been complete and undisturbed.
    pub steady_ticks: u64,
    /// Factor for the mean time between faults; 1 is the most frequent.
    pub rarity: u64,
    /// First tick without new faults; from then on the fleet has to recover.
    pub calm_from_tick: Option<u64>,
}

/// Ticks at the end of a run in which the recovered fleet is checked.
pub const CHECKED_TICKS: u64 = 10;

/// Values of `rarity`; the seed of a run chooses one.
pub const RARITIES: [u64; 5] = [1, 4, 12, 40, 120];
