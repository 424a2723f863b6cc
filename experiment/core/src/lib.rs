//! Experiments without input or output: counts and time go in, verdicts come out.
#![no_std]

extern crate alloc;

pub mod histogram;
pub mod tally;

pub use tally::{Counter, GROUPS, MAX_ARMS, Outcome, Tally, TallyKey};
