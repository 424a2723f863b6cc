//! Frames, an environment in memory, and reference models.
#![allow(missing_docs, unreachable_pub)]

#[allow(dead_code, reason = "the tests of `weir-bucket` use the rest")]
#[path = "../../../../lib/bucket/tests/support/mod.rs"]
mod bucket;
pub mod corpus;
mod direct_steps;
pub mod frames;
pub mod host;
mod index;

pub use bucket::{START, keys, limit, random::Random, table};
pub use frames::{from4, ipv4, ipv6, tcp, udp};
pub use host::{Host, any, keyed, named, on_port};
