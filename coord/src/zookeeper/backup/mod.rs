//! Backups of a fleet's znodes, and their restore under running hosts.
//!
//! A backup has every persistent znode that `tree.rs` does not leave out, so a new feature needs no change here.
//! Documents, API keys, experiments and bans are not simply written back, since hosts follow their versions.

mod bans;
mod contents;
mod plan;
mod tree;
mod write;

pub use contents::Contents;
pub use plan::{Action, Activation, Plan, Step, Subject};
