//! Experiments without input or output: counts and time go in, verdicts and changes of phase come out.
//!
//! Hosts count in a [`Tally`]. The leader's [`Judge`] adds the tallies up, looks at the sum every few
//! seconds, and describes it in a [`Report`]. [`statistics`] has the arithmetic. The metrics of applications come from
//! [`rows`], and [`results`] turns a report into advice.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod comparison;
mod forecast;
mod judge;
pub mod metrics;
mod recent;
pub mod report;
pub mod results;
pub mod rows;
mod sample;
mod shown;
pub mod statistics;
pub mod tally;
pub mod text;
mod track;

pub use forecast::{Baseline, Forecast};
pub use judge::{Judge, Progress};
pub use report::{Report, Verdict};
pub use tally::{Counter, Outcome, Tally, TallyKey};
pub use weir_model::experiment::{GROUPS, MAX_ARMS};
