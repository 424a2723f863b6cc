//! Requests files and API keys: with the command alone, and with ZooKeeper, nodes and gates.

mod ab_tests;
mod absent;
mod actions;
mod backups;
mod distance;
mod experiments;
mod figures;
mod files;
mod gates;
mod key_table;
mod keys;
mod losses;
mod messages;
mod overrides;
mod questions;
mod recovery;
mod rejected;
mod replays;
mod start;
pub(crate) mod support;
mod two_files;
mod usage;
mod verdicts;
mod versions;
