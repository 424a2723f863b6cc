//! The daemon of a Weir host.
//!
//! [`daemon`] is the loop that handles ticks, messages and events. [`serve`] answers other nodes, operators and Prometheus,
//! with the parts that all services share in [`rpc`]. [`config`] reads the node file, [`privileges`] drops the
//! privileges after start-up, [`logs`] sets up logging, and [`start`] connects these parts. The rules of the protocol
//! are in `weir-coord-core`, not here.

pub mod attachment;
pub mod backup;
pub mod bans;
pub mod config;
pub mod daemon;
pub mod experiments;
pub mod fleet_traffic;
pub mod home;
pub mod judging;
pub mod logs;
pub mod privileges;
pub mod regions;
pub mod requests;
pub mod rpc;
pub mod serve;
mod slots;
pub mod start;
#[cfg(feature = "otlp")]
mod traces;
pub mod version;
