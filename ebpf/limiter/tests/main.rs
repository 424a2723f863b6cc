//! Tests of the decision about a packet, without a kernel.

#![allow(clippy::unwrap_used, reason = "support code fails its test by a panic")]

mod accounting;
mod corpus;
mod decisions;
mod essential;
mod events;
mod expiry;
mod fast_path;
mod fragments;
mod hot;
mod keyed;
mod known;
mod matching;
mod parsing;
mod races;
mod rates;
mod reboot;
mod recent_clock;
mod support;
