//! Configured times of the daemons.

use std::time::Duration;

use super::zookeeper::SHORTEST_SESSION;

/// Configured times of the daemons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Period of reports and grants.
    pub tick: Duration,
    /// Lifetime of a grant.
    pub lease: Duration,
    /// ZooKeeper's session timeout.
    pub session: Duration,
}

impl Default for Timing {
    /// Returns the daemon's defaults, with the shortest session that the servers grant.
    fn default() -> Self {
        Self {
            session: SHORTEST_SESSION,
            ..Self::DAEMON_DEFAULTS
        }
    }
}

impl Timing {
    /// The defaults of a node file.
    pub const DAEMON_DEFAULTS: Self = Self {
        tick: Duration::from_millis(100),
        lease: Duration::from_secs(2),
        session: Duration::from_secs(4),
    };

    /// Declared maximum difference between two hosts' clock rates.
    pub const DRIFT: f64 = 1e-3;

    /// Returns W: the time in which a silent node's grant may still be in use.
    pub fn wait_out(&self) -> Duration {
        self.lease.mul_f64(1.0 + 2.0 * Self::DRIFT) + Duration::from_millis(20)
    }

    /// Returns the maximum time from a leader's death to full use of the budget: session timeout, W and five
    /// ticks.
    pub fn recovery(&self) -> Duration {
        self.session + self.wait_out() + 5 * self.tick
    }
}
