//! Requests files and API keys: with the command alone, and with ZooKeeper, nodes and gates.

mod absent;
mod actions;
mod backups;
mod distance;
mod experiments;
mod figures;
mod files;
mod gates;
mod keys;
mod losses;
mod messages;
mod questions;
mod recovery;
mod replays;
mod start;
pub(crate) mod support;
mod verdicts;
mod versions;
mod znodes;
