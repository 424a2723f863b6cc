//! Settings of a run, and its times.

use std::time::Duration;

use weir_coord_core::timing::Timing;
use weir_model::Nanos;

use crate::{load::Pattern, mutation::Defect};

/// Timing of the protocol.
pub const TIMING: Timing = Timing::DEFAULT;

/// Time without contact after which ZooKeeper ends a session.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval between two arrivals of traffic and checks of the oracle.
pub const STEP: Duration = Duration::from_millis(10);

/// Start of a run in true time, far from every value that hosts' clocks show.
pub const START_TIME: Nanos = Nanos(1_000_000_000_000);

/// Fault-free ticks after which a fleet has to work again: three leases and a session of ZooKeeper.
pub const RECOVERY_TICKS: u64 =
    ((3 * TIMING.lease.as_millis() + SESSION_TIMEOUT.as_millis()) / TIMING.tick.as_millis()) as u64;
/// The same for a fleet whose reports are more than its leader can handle in each tick.
pub const OVERLOADED_RECOVERY_TICKS: u64 = 200;

/// Settings of one run.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Seed of all random choices.
    pub seed: u64,
    /// Number of hosts.
    pub nodes: usize,
    /// Duration in ticks of virtual time.
    pub ticks: u64,
    /// True to inject faults.
    pub faults: bool,
    /// True if policies change, with rising and falling floors.
    pub policies: bool,
    /// Traffic pattern; `None` lets the seed choose.
    pub pattern: Option<Pattern>,
    /// Rule or property to break.
    pub broken: Option<Defect>,
    /// Gives the indivisible limit a rate of one token a second and a burst of two.
    pub slow: bool,
    /// True to add an elastic limit and keyed limits.
    pub keys: bool,
    /// True to give the first limit `on_expiry = "keep"`.
    pub keeps: bool,
    /// Replaces all limits with one of this rate that prefers known sources.
    pub preferring_rate: Option<u64>,
    /// Number of hosts with a gate.
    pub gates: usize,
    /// Number of hosts for which keyed limits have no room.
    pub spares: usize,
    /// Policies after the first have room for all hosts.
    pub has_room_later: bool,
    /// Processor time that a leader needs for each report.
    pub work_per_report: Duration,
    /// True to keep the last lines of the event log.
    pub logs: bool,
}

impl Settings {
    /// Returns settings without faults; the seed chooses the traffic.
    #[must_use]
    pub const fn calm(seed: u64, nodes: usize, ticks: u64) -> Self {
        Self {
            seed,
            nodes,
            ticks,
            faults: false,
            policies: false,
            pattern: None,
            broken: None,
            slow: false,
            keys: false,
            keeps: false,
            preferring_rate: None,
            gates: 0,
            spares: 0,
            has_room_later: false,
            work_per_report: Duration::ZERO,
            logs: false,
        }
    }

    /// Returns the ticks without faults after which the fleet has to work again. An overloaded leader has to
    /// handle its queue of old reports first.
    #[must_use]
    pub const fn recovery_ticks(&self) -> u64 {
        match self.work_per_report.is_zero() {
            true => RECOVERY_TICKS,
            false => OVERLOADED_RECOVERY_TICKS,
        }
    }

    /// Returns settings with every fault.
    #[must_use]
    pub const fn rough(seed: u64, nodes: usize, ticks: u64) -> Self {
        Self {
            faults: true,
            policies: true,
            ..Self::calm(seed, nodes, ticks)
        }
    }
}
