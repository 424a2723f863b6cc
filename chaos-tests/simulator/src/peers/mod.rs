//! Servers that share request counters without a leader, as the rate limit service does.
//!
//! `network` runs the real engines, `trial` plays events on them under load, and `accounts` checks the bounds. The
//! search for other servers is not simulated: a link opens when the trial says so.

mod accounts;
mod network;
mod trial;

pub use network::{Network, hit};
pub use trial::{Event, Report, Trial};
