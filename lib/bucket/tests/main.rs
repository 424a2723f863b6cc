//! Tests of buckets and of the table of keys.

#![allow(clippy::unwrap_used, reason = "support code fails its test by a panic")]

mod entitlement;
mod known_table;
mod support;
mod table_accuracy;
mod table_survival;
mod takeover;
