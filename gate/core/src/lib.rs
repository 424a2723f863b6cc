//! Request limits without input or output: counters with an owner.
//!
//! Each [`Key`] lies in one of 256 partitions, and one server counts a partition. An [`Engine`] is one
//! server's part: it decides about charges, asks other owners, and hands partitions over. Time is an
//! argument, and messages to other servers are return values.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

// Cores share its state through atomic operations, which a bare target lacks.
mod apportioning;
#[cfg(target_has_atomic = "64")]
pub mod balancing;
mod boundaries;
mod bucket;
mod calls;
mod counter;
mod counts;
pub mod crowding;
mod deciding;
pub mod descriptors;
mod engine;
mod family;
mod fleet;
mod key;
mod key_map;
mod leaderless;
mod limit;
mod links;
mod loan_role;
mod message;
mod owners;
mod peer;
mod reach;
mod readiness;
mod recent;
mod regions;
mod resets;
mod rules;
mod shadows;
mod slots;
mod table;
pub mod throttle;
mod time;
mod window;

pub use boundaries::Boundaries;
pub use bucket::Bucket;
pub use calls::{Call, Caller, Grant, Purpose, Reply};
pub use counter::Counter;
pub use engine::{Decision, Detached, Engine, Scope, Statistics};
pub use family::Family;
pub use key::Key;
pub use limit::{Charge, Clearing, Limit, Outcome, Receipt, Remote, Sharing, Verdict};
pub use links::{Output, Ticket};
pub use loan_role::{Demand, LoanRole, Notice, RegionId};
pub use message::{
    Answer, Ask, Backup, Block, MAX_COUNTERS_PER_MESSAGE, Message, Record, RecordKind, Recovered,
    Replication,
};
pub use owners::{Phase, Row};
pub use readiness::Impairment;
pub use regions::{MAX_ESTIMATES, MAX_NOTICES, MAX_OPEN_CALLS, OtherRegion, REGION_TIMEOUT};
pub use resets::MAX_REFUND_AGE;
pub use rules::Mutation;
pub use slots::Slot;
pub use time::{MAX_CLOCK_SKEW, TICK, Time};
pub use weir_model::partition::{GateId, PARTITIONS, Partition};
pub use window::{Window, WindowKind};
