//! Bounded summaries of traffic. Gates and nodes make them, a node adds up those of all hosts, and the console and
//! `weir` show them.
//!
//! This crate does no input or output, and reads no clock.
#![forbid(unsafe_code)]

pub mod chart;
pub mod figures;
pub mod heavy_keys;
pub mod history;
pub mod latency;
pub mod number;
pub mod outcome;
pub mod rates;
pub mod tail;
