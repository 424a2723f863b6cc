//! Tests of the command `weir`.

#![allow(clippy::unwrap_used, reason = "support code fails its test by a panic")]

mod bans;
mod cert;
mod check;
mod file_kinds;
mod fleet;
mod help;
mod lock;
mod regions;
mod replay;
mod requests;
mod sources;
mod support;
mod top;
mod versions;
mod views;
