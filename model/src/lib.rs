//! Domain types of Weir, their units, and the limits language.
//!
//! This crate is pure: it reads no clock, opens no file and does not use ZooKeeper, gRPC or the
//! kernel. Every other crate may depend on it, and it depends on none of them. Without the feature
//! `file` it is `no_std`; the architecture check builds it that way.
#![no_std]

extern crate alloc;
#[cfg(feature = "file")]
extern crate std;

pub mod amount;
pub mod ban;
pub mod change;
pub mod customer_report;
mod document;
pub mod experiment;
pub mod exposition;

pub mod health;
pub mod hot;
pub mod identity;
pub mod message;
pub mod names;
pub mod partition;
pub mod policy;
pub mod prefetch;
pub mod prefix;
pub mod register;
pub mod requests;
pub mod rows;
mod shared;
pub mod time;
pub mod usage;

#[cfg(feature = "file")]
pub mod file;

pub use amount::{Amount, Scale, Units, UnitsPerSecond};
pub use document::PolicyDocument;
pub use hot::{HeavyKey, HotKey};
pub use identity::{
    FleetId, Generation, Incarnation, LimitId, NodeId, PolicyVersion, Revision, Term,
};
pub use policy::{Cost, Limit, Policy};
pub use time::Nanos;
