//! Bans under traffic. Receivers judge their three guarantees: reach, end, and no lock-out.
//!
//! `probes` sends and counts packets, `observer` knows which verdict each host owes them, and `judge` compares
//! the two. `operator` has the commands, `faults` the scenarios, and `figures` the measurements.

mod faults;
mod figures;
mod judge;
mod observer;
mod operator;
mod probes;

pub(super) use self::{
    faults::{each_fault_once, many_faults},
    figures::measure,
};
