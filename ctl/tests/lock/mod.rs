//! `weir lock` with real nodes and ZooKeeper servers.

mod command;
mod fences;
mod fleet;
mod habits;
mod kept;
mod once;
mod other_clients;
