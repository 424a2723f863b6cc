//! Tests of the protocol's core.

#![allow(clippy::unwrap_used, reason = "support code fails its test by a panic")]

mod allocation;
mod busy_leader;
mod carry;
mod faulty_node;
mod fleet;
mod former_limits;
mod hot_follower;
mod leader;
mod ledger;
mod limits;
mod max_members;
mod member;
mod new_fleet;
mod node;
mod non_voter;
mod overlapping_limits;
mod packet_loans;
mod packet_portion;
mod regions;
mod removal;
mod repeated_proposal;
mod successive_leaders;
mod voter_change;
