//! Domain types of Weir, and their units.
//!
//! This crate is pure: it reads no clock, opens no file and does not use ZooKeeper, gRPC or the
//! kernel. Every other crate may depend on it, and it depends on none of them. It is `no_std`, and
//! the architecture check builds it that way.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod amount;
mod backoff;
pub mod ban;
pub mod change;
pub mod clock;
pub mod cookie;
pub mod customer_report;
mod document;
pub mod experiment;
pub mod exposition;

pub mod health;
pub mod hot;
pub mod identity;
pub mod loans;
pub mod message;
pub mod names;
pub mod partition;
pub mod policy;
pub mod prefetch;
pub mod prefix;
pub mod regions;
pub mod register;
pub mod requests;
pub mod rows;
pub mod shared;
pub mod time;
pub mod usage;

pub use amount::{Amount, FirstTokens, Scale, Units, UnitsPerSecond};
pub use backoff::Backoff;
pub use document::PolicyDocument;
pub use hot::{HeavyKey, HotKey};
pub use identity::{
    FleetId, Generation, Incarnation, LimitId, NodeId, PolicyVersion, Revision, Term,
};
pub use policy::{Cost, Limit, Policy};
pub use time::Nanos;
