//! The leader's part in request limits: the partition table, and the leases of gates.
//!
//! # Rules implemented here
//!
//! - **One owner** (13): a gate counts only under a lease, which follows a commit and runs from the gate's own
//!   timestamp (`gates.rs`). Another gate is appointed once that lease or the process has ended (`rows.rs`).
//! - **Copies** (14): a row names a backup only after its owner has reported the copy as complete, and drops it
//!   only on the owner's report or for a complete replacement (`rows.rs`).
//! - **Gaps** (17): an owner that continues from one file also gets the other, if its gate runs (`rows.rs`).
//! - **New fleets** (18): a leader without a table continues the one in the gates' files (`origin.rs`).
//!
//! - **Health** (24): a sick gate loses its partitions, and cannot drop a healthy backup (`accusations.rs`).
//! - **Portions** (25): a lowered portion holds once no lease with an older table is left (`portion.rs`).
//!
//! `placement.rs` chooses the gates, within the group that `groups.rs` finds (rule 19). Safety does not depend on
//! their choices.

mod accusations;
mod gates;
mod groups;
mod leading;
mod origin;
mod placement;
mod portion;
mod rows;
mod strict_since;

pub use gates::{GateView, HostFacts};
pub use leading::Partitions;
pub use strict_since::StrictSince;
