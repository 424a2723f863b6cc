//! Gates of a real fleet: ZooKeeper, nodes without interfaces, and a gate beside each.

mod figures;
mod hosts;
mod owners;
mod strict;
mod traffic;
