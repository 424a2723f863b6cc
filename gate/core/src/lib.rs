//! Request limits without input or output: counters with an owner.
//!
//! Each [`Key`] lies in one of 256 partitions, and one server counts a partition. An [`Engine`] is one
//! server's part: it decides about charges, asks other owners, and hands partitions over. Time is an
//! argument, and messages to other servers are return values.
#![no_std]

extern crate alloc;

pub mod balancing;
mod bucket;
mod counter;
mod deciding;
pub mod descriptors;
mod engine;
mod key;
mod limit;
mod members;
mod message;
mod owners;
mod peer;
mod recent;
pub mod routing;
mod table;
pub mod throttle;
mod time;
mod window;

pub use bucket::Bucket;
pub use counter::Counter;
pub use engine::{Decision, Engine, Output, Statistics, Ticket};
pub use key::{Key, PARTITIONS, Partition};
pub use limit::{Charge, Limit, Outcome, Verdict};
pub use message::{Answer, Ask, Block, MAX_COUNTERS_PER_MESSAGE, Message};
pub use owners::{Member, Phase, Row};
pub use time::{TICK, Time};
pub use window::Window;
