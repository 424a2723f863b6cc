//! One node's part in the fleet: it stands for election, leads when it is elected, and finds the leader that it
//! follows.
//!
//! A [`Member`] decides, and its shell performs its [`Output`]s in order. The same code runs in the daemon, whose
//! shell has ZooKeeper and gRPC, and in the simulator.

mod data_loss;
mod election;
mod followed;
mod interface;
mod leader_answers;
mod leader_search;
mod leading;
mod loans;
mod memory;
mod obstacles;
mod policies;
mod repair;
mod state;
mod stopping;
mod take_over;
mod term_claims;

pub use interface::{
    Event, HostUpdate, Inherited, LeaderAddress, Leadership, MemberConfig, Output, RecordsAge,
    Request, VoterAnswer,
};
pub use memory::Memory;
pub use state::Member;
pub use take_over::{Repair, TakeOver, TakeOverWrites};
