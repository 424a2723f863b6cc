//! Fleets of real kernels, packets and ZooKeeper servers on one machine, judged by receivers.
//!
//! - [`fleet`] creates hosts in network namespaces and runs a daemon on each;
//! - [`traffic`] sends packets, and [`receiver`] counts them before and behind the limiter;
//! - `stage` plays a script of traffic and faults, and records the counts;
//! - `oracle` judges a recording, and shares no code with the product;
//! - `scenario` and `demo` have scripts with their views and verdicts;
//! - `floods` compares limiters by the honest clients that pass in a flood;
//! - `world` makes three distant regions of such hosts, with their load and their benchmark;
//! - `upgrade` replaces the programs of the last release in such regions;
//! - `soak` looks for resources that keep growing;
//! - `hosts` runs the daemon on emulated machines;
//! - `deployment` runs the files of `deploy/`, and `documents` runs the commands of documents.
//!
//! Public modules serve the benchmarks too.

pub mod cli;
pub mod clock;
pub mod command;
mod demo;
mod deployment;
mod documents;
pub mod environment;
mod finding;
pub mod fleet;
mod floods;
mod hosts;
pub mod interrupt;
pub mod namespace;
mod oracle;
mod page;
mod plot;
mod priority;
pub mod process;
pub mod progress;
pub mod receiver;
pub mod resources;
mod scenario;
mod series;
mod shared;
mod soak;
mod stage;
mod text;
pub mod traffic;
mod upgrade;
mod world;
