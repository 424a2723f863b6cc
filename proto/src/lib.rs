//! Weir's wire messages, and their checked conversions to and from domain types.
//!
//! A message from the network becomes a type of [`weir_model::message`] here, or is refused with an
//! error that names the field. All other crates see only checked messages. This crate uses neither
//! sockets nor clocks.
#![forbid(unsafe_code)]

pub mod admin;
pub mod backup;
pub mod bans;
pub mod coordination;
mod error;
pub mod gate;
pub mod import;
pub mod locks;
mod overrides;
pub mod partitions;
pub mod regions;
pub mod registration;
mod rows;
mod socket;
pub mod tallies;
pub mod tunnel;

pub use error::WireError;

/// Maximum number of limits in one message. A larger message is refused. A policy may have more
/// limits, since only leased ones are reported.
pub const MAX_ROWS: usize = 4_096;

/// Maximum number of prefix lists in a report.
pub const MAX_LISTS: usize = 64;

/// Maximum size of a message: a report on [`MAX_ROWS`] limits, with room to grow. Set it as the
/// decoding limit of every client and server.
pub const MAX_MESSAGE_BYTES: usize = 1 << 20;
