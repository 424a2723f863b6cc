//! The parts that the benchmarks of servers share: child processes, Envoy's files, paced load, and bars.

#![forbid(unsafe_code)]

pub mod callgrind;
mod check;
pub mod envoy;
mod pace;
mod process;
mod sandbox;
mod setup;

pub use check::{Check, Checks, median};
pub use pace::{LAST_ANSWERS, paced};
pub use process::{Cpus, Process, command, cpu_time, free_ports, peak_memory, wait_until};
pub use sandbox::in_sandbox;
pub use setup::{Programs, Server, Setup};
