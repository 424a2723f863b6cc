//! Tests of the program `weir-gate`. They are one binary, because linking takes longer than most of them.
#![allow(clippy::unwrap_used, reason = "support code fails its test by a panic")]

mod admission;
mod fleet;
mod host_file;
mod operation;
mod proxy;
mod support;
mod throttling;
