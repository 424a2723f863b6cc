//! Backups of a fleet's znodes, and their restore under running hosts.
//!
//! A backup has every persistent znode that `tree.rs` does not leave out, so a new feature needs no change here.
//! Documents, API keys, experiments, bans and overrides are not simply written back, since hosts follow their
//! versions. A backup has one znode for each API key, also if the fleet keeps them in a table.

mod contents;
mod plan;
mod table;
mod tree;
mod write;

pub use contents::{Contents, WithoutArms};
pub use plan::{Action, Activation, Plan, Step, Subject};
pub use tree::Backups;
