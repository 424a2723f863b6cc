//! The demonstration: hosts share one budget while traffic moves and the leader dies, and keep their clients in a flood.

mod cpu_waits;
mod figures;
mod flood;
mod limit;
mod live;
pub(crate) mod regions;
mod run;
mod script;
mod summary;

pub(crate) use self::{
    run::{Options, run},
    summary::write as summary,
};
