//! `weir lock` with the daemon's services and real ZooKeeper servers.

mod command;
mod fences;
mod fleet;
mod habits;
mod kept;
mod once;
mod other_clients;
