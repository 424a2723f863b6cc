//! Fleets of real hosts on one machine: network namespaces around a router, real ZooKeeper servers, and a
//! daemon on each host.

mod build;
mod churn;
pub(crate) mod daemon;
mod footprint;
mod gate;
mod host_faults;
mod log;
mod network;
mod operator;
mod packet_delay;
pub mod plan;
mod regions;
mod running;
mod timing;
mod wall_clock;
mod zookeeper;

pub use self::{build::Setup, plan::Plan, running::Fleet, timing::Timing};
pub(crate) use self::{
    daemon::Daemon,
    footprint::Footprint,
    host_faults::DaemonResources,
    network::{NetworkFault, NetworkFaultKind},
    operator::{FleetStatus, Operator},
    packet_delay::PacketDelay,
    regions::{CALLS_PORT, RegionalHost},
    running::count_voters,
    zookeeper::Probe,
};
