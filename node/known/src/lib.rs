//! The sources that limits with `prefer = "known"` serve first, and their allowances.
//!
//! [`KnownSources`] receives samples, reports of candidates and counters, and fills the kernel's
//! [table](weir_bucket::KnownTable). It has three rules:
//!
//! - `history`: while a limit is calm, each source gets twice its average rate;
//! - `raises`: under `pressure` the history is frozen, and reported sources get temporary allowances;
//! - `seniority`: if protected traffic nears the host's share, the youngest allowances are suspended.
//!
//! `store` keeps the sources, with a `queue` for each limit, and `saved` turns them into bytes.
//!
//! The crate performs no I/O, reads no clock and draws no random numbers. Every call does a bounded amount of
//! work, unless its documentation says otherwise.
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod arena;
mod average;
mod history;
mod known_sources;
mod limit;
mod pressure;
mod queue;
mod raises;
mod regulator;
mod rooms;
mod rules;
mod saved;
mod seniority;
mod source;
mod store;
#[cfg(test)]
mod tests;

pub use known_sources::{KnownSources, MAX_REPORTS, MAX_SAMPLES};
pub use limit::{Counts, PreferringLimit};
pub use pressure::LimitTraffic;
pub use rules::Mutation;
pub use saved::RestoreError;
pub use source::SourceState;
