//! The parts that the benchmarks of servers share: child processes, Envoy's files, and bars.

mod check;
pub mod envoy;
mod process;
mod setup;

pub use check::{Check, median};
pub use process::{Cpus, Process, command, free_ports, wait_until};
pub use setup::{Programs, Server, Setup};
