//! Tests of the program `ratelimit`. They are one binary, because linking takes longer than most of them.
#![allow(clippy::unwrap_used, reason = "support code fails its test by a panic")]

mod acceptance;
mod decisions;
mod deploy;
mod environment;
mod files;
mod metrics;
mod operation;
mod peers;
mod support;
mod tls;
mod xds;
