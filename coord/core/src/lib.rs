//! The fleet protocol: it decides what each host may spend, without input or output.
//!
//! All functions take the time and messages as arguments and return commands. The shells in
//! `weir-coord` and `weir-node` perform the commands and report the results. So the same code runs
//! in the daemon, the simulator and the explorer. It reads no clock, draws no random numbers, and
//! iterates in a fixed order only.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod allocation;
pub mod candidacy;
pub mod carry;
pub mod demand;
pub mod follower;
pub mod host;
pub mod identity;
pub mod key_demands;
pub mod leader;
pub mod ledger;
pub mod member;
pub mod pace;
pub mod partitions;
pub mod record;
pub mod regions;
pub mod register;
pub mod release;
pub mod report_filter;
pub mod revision;
pub mod rules;
pub mod share;
mod slots;
pub mod timing;
pub mod trial;
mod usual;
pub mod voters;
