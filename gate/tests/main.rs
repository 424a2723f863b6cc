//! Tests of the programs `weir-gate` and `ratelimit`.

#![allow(clippy::unwrap_used, reason = "support code fails its test by a panic")]

mod gateway;
mod ratelimit;
