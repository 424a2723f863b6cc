//! Faults as data.

use std::time::Duration;

use crate::fleet::Timing;

/// A host. It is chosen when the fault begins, among the hosts without another fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TargetHost {
    Host(usize),
    Leader,
    /// The n-th host that does not lead, from zero.
    Follower(usize),
}

/// One or more ZooKeeper servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Server {
    /// The leader of the ensemble.
    Leader,
    /// The first server that does not lead.
    Follower,
    /// Enough servers, including the leader, that the others are no majority.
    Majority,
}

/// One end of the control network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Party {
    Host(TargetHost),
    /// All hosts that are not at the other end.
    OtherHosts,
    Servers,
    /// All hosts and servers that are not at the other end.
    Everybody,
}

/// A temporary or permanent change of a fleet.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Fault {
    /// Kills a daemon with SIGKILL, and starts it at the end.
    Killed(TargetHost),
    /// Pauses a daemon with SIGSTOP until the end.
    Paused(TargetHost),
    /// Stops and restarts a daemon and its gate, as for an upgrade.
    Upgraded(TargetHost),
    /// Takes a host's link down.
    LinkDown(TargetHost),
    /// Powers a host off. At the end it boots with an empty kernel.
    PoweredOff(TargetHost),
    /// Shuts a host down under `weir lock reboot --keep --drain`. At the end it boots and unlocks.
    Rebooted(TargetHost),
    /// Shuts a host down as an init system does. At the end it boots.
    ShutDown(TargetHost),
    /// Destroys a host. At the end one with a new identity and an empty disk boots in its place.
    Replaced {
        who: TargetHost,
        /// True if the host shuts down first.
        is_orderly: bool,
    },
    /// Stops the programs of all hosts together, and starts them at the end.
    AllRestarted,
    /// Kills the programs of a host, and cuts their state files short. They start at the end.
    StateCut(TargetHost),
    /// Kills the programs of a host, and deletes their state files. They start at the end.
    StateDeleted(TargetHost),
    /// Closes the port between a host's gate and all other gates.
    GateCut(TargetHost),
    /// Copies the data of ZooKeeper.
    Copied,
    /// Kills all ZooKeeper servers. At the end they start with that copy, or empty.
    DataLost { is_empty: bool },
    /// Drops all packets from one end to the other, or in both directions.
    Cut {
        from: Party,
        to: Party,
        /// True if the reverse direction is cut too.
        both: bool,
    },
    /// Disturbs the whole control network.
    Rough {
        lost: u8,
        repeated: u8,
        /// TCP segments of ten thousand that reset their connection.
        reset: u16,
    },
    /// Delays packets on the whole control network.
    Slow {
        /// Minimum delay in each direction.
        delay: Duration,
        /// Maximum additional delay, which reorders packets.
        jitter: Duration,
    },
    /// Kills ZooKeeper servers with SIGKILL, and starts them at the end.
    ServersKilled(Server),
    /// Pauses ZooKeeper servers with SIGSTOP until the end.
    ServersPaused(Server),
    /// Moves a daemon's wall clock by this many seconds until the end.
    WallClock(TargetHost, i64),
    /// Prevents a daemon from opening files or connections.
    NoDescriptors(TargetHost),
    /// Starts all daemons that were never started. This is permanent.
    Joined,
    /// Applies another rate, in packets per second. This is permanent.
    Rate(u64),
    /// Applies another rate on trial, without a confirmation.
    Trial { rate: u64, within: Duration },
    /// Drains a member until the end.
    Drained(TargetHost),
    /// Removes a member while its daemon runs. This is permanent.
    Removed(TargetHost),
}

impl Fault {
    /// Returns a readable label.
    pub(crate) fn label(&self) -> String {
        match self {
            Self::Killed(who) => format!("SIGKILL: {}", who.label()),
            Self::Paused(who) => format!("SIGSTOP: {}", who.label()),
            Self::Upgraded(who) => format!("upgrade: {}", who.label()),
            Self::LinkDown(who) => format!("link down: {}", who.label()),
            Self::PoweredOff(who) => format!("no power: {}", who.label()),
            Self::Rebooted(who) => format!("reboot: {}", who.label()),
            Self::ShutDown(who) => format!("shutdown: {}", who.label()),
            Self::Replaced { who, .. } => format!("replaced: {}", who.label()),
            Self::AllRestarted => "all hosts restart".to_owned(),
            Self::StateCut(who) => format!("state files cut short: {}", who.label()),
            Self::StateDeleted(who) => format!("state files deleted: {}", who.label()),
            Self::GateCut(who) => format!("gate cut off: {}", who.label()),
            Self::Copied => "ZooKeeper is copied".to_owned(),
            Self::DataLost { is_empty: true } => "ZooKeeper comes back empty".to_owned(),
            Self::DataLost { is_empty: false } => "ZooKeeper is restored".to_owned(),
            Self::Cut { from, to, both } => {
                let arrow = if *both { "–" } else { "→" };
                format!("cut: {} {arrow} {}", from.label(), to.label())
            }
            Self::Rough {
                lost,
                repeated,
                reset,
            } => format!(
                "rough network: {lost} % lost, {repeated} % twice, {:.2} % reset",
                f64::from(*reset) / 100.0
            ),
            Self::Slow { delay, jitter } => format!(
                "slow network: {} to {} ms each way",
                delay.as_millis(),
                (*delay + *jitter).as_millis()
            ),
            Self::ServersKilled(server) => format!("SIGKILL: {}", server.label()),
            Self::ServersPaused(server) => format!("SIGSTOP: {}", server.label()),
            Self::WallClock(who, ahead) => format!("wall clock {ahead:+} s: {}", who.label()),
            Self::NoDescriptors(who) => format!("no descriptors left: {}", who.label()),
            Self::Joined => "hosts join".to_owned(),
            Self::Rate(rate) => format!("rate {rate}/s applied"),
            Self::Trial { rate, .. } => format!("rate {rate}/s on trial"),
            Self::Drained(who) => format!("drain: {}", who.label()),
            Self::Removed(who) => format!("remove: {}", who.label()),
        }
    }

    /// Returns whether the fault disconnects its hosts, so that no packet reaches them or is counted.
    pub(crate) const fn is_link_down(&self) -> bool {
        matches!(
            self,
            Self::LinkDown(_)
                | Self::PoweredOff(_)
                | Self::Rebooted(_)
                | Self::ShutDown(_)
                | Self::Replaced { .. }
        )
    }

    /// Returns true if the fault may waste a part of a strict quota. A gate is killed, stops together with all others, or is
    /// cut off with requests in flight.
    pub(crate) const fn may_waste_quota(&self) -> bool {
        matches!(
            self,
            Self::PoweredOff(_)
                | Self::GateCut(_)
                | Self::AllRestarted
                | Self::Replaced {
                    is_orderly: false,
                    ..
                }
                | Self::StateCut(_)
                | Self::StateDeleted(_)
        )
    }

    /// Returns whether the fault changes the fleet permanently.
    pub(crate) const fn is_for_good(&self) -> bool {
        matches!(self, Self::Removed(_))
    }

    /// Returns whether the fault may make ZooKeeper unavailable. Ticks continue then; take-overs wait.
    pub(crate) const fn is_of_servers(&self) -> bool {
        matches!(
            self,
            Self::ServersKilled(_) | Self::ServersPaused(_) | Self::DataLost { .. }
        )
    }

    /// Returns the time after the fault's end in which utilisation is not judged. `None` means that it is
    /// judged throughout, since the fault must have no effect.
    pub(crate) fn unsettles(&self, timing: &Timing) -> Option<Duration> {
        let moved = 5 * timing.tick;
        match self {
            Self::Killed(_)
            | Self::Paused(_)
            | Self::LinkDown(_)
            | Self::PoweredOff(_)
            | Self::ShutDown(_)
            | Self::Replaced { .. }
            | Self::AllRestarted
            | Self::StateCut(_)
            | Self::StateDeleted(_)
            | Self::Rough { .. }
            | Self::Slow { .. }
            | Self::Rate(_)
            | Self::Trial { .. } => Some(timing.wait_out() + moved),
            Self::Cut { from, to, .. } => {
                let is_servers = [from, to].contains(&&Party::Servers);
                (!is_servers).then(|| timing.wait_out() + moved)
            }
            Self::Drained(_) | Self::Removed(_) | Self::Joined => Some(timing.wait_out() + moved),
            Self::Upgraded(_)
            | Self::Rebooted(_)
            | Self::ServersKilled(_)
            | Self::ServersPaused(_)
            | Self::GateCut(_)
            | Self::Copied
            | Self::DataLost { .. }
            | Self::WallClock(..)
            | Self::NoDescriptors(_) => None,
        }
    }
}

impl TargetHost {
    fn label(self) -> String {
        match self {
            Self::Host(host) => format!("host{}", host + 1),
            Self::Leader => "leader".to_owned(),
            Self::Follower(0) => "a follower".to_owned(),
            Self::Follower(_) => "another follower".to_owned(),
        }
    }
}

impl Server {
    const fn label(self) -> &'static str {
        match self {
            Self::Leader => "ZooKeeper's leader",
            Self::Follower => "a ZooKeeper follower",
            Self::Majority => "ZooKeeper's majority",
        }
    }
}

impl Party {
    fn label(self) -> String {
        match self {
            Self::Host(who) => who.label(),
            Self::OtherHosts => "other hosts".to_owned(),
            Self::Servers => "ZooKeeper".to_owned(),
            Self::Everybody => "all others".to_owned(),
        }
    }
}
