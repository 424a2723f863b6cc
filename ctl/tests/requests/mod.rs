//! Requests files and API keys: with the command alone, and with ZooKeeper, nodes and gates.

mod experiments;
mod figures;
mod files;
mod gates;
mod questions;
mod start;
mod support;
mod verdicts;
mod versions;
