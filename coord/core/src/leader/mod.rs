//! The leader of one term: it receives reports, and sends proposals and commits.
//!
//! # Rules implemented here
//!
//! - **Ledger** (3): see [`crate::ledger`]. Each proposal is an allowed [step](crate::allocation::step).
//! - **Anchor** (5): a proposal carries the latest timestamp that the leader received from the node *before* it
//!   made the proposal. If a lease ran from the receipt of the grant instead, it could start long after the
//!   leader counted it as ended.
//! - **Take-over** (6), its second half: see `takeover`.
//! - **Members** (10): see `roster`, `departure` and `voter_change`. **Cut** (11) and **policy** (12): see `policies`.
//! - **One owner** (13) and **copies** (14): see [`crate::partitions`].
//! - **Forget** (21): see `forgetting`. **Health** (24): see `health`.
//! - **Loans are booked** (28): see `loans/lending`. **Inside** (29) and **shrink before return** (30): see `loans/borrowing`.
//! - **Step-down** (9): the leader stops on a refusal by a newer term, on a fenced write, or without a commit
//!   for L/2. Losing ZooKeeper is no reason to stop. Safety depends on the fence and the quorum, not on this rule.

mod debts;
mod demands;
mod departure;
mod forgetting;
mod former;
mod gates;
mod health;
mod hot_keys;
mod loans;
mod member;
mod period;
mod planner;
mod policies;
mod portion;
mod proposals;
mod roster;
mod rows;
mod state;
mod takeover;
mod turns;
mod view;
mod voter_change;
mod voters;

pub use forgetting::Absence;
pub use health::MemberHealth;
pub use member::GrantView;
pub use portion::PortionDelay;
pub use state::{Command, Input, Leader, StepDown, TermStart};
pub use view::{MemberView, ShareView};
