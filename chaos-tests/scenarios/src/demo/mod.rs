//! The demonstration: hosts share one budget while traffic moves and the leader dies.

mod cpu_waits;
mod figures;
mod limit;
mod live;
mod run;
mod script;
mod summary;

pub(crate) use self::{
    run::{Options, run},
    summary::write as summary,
};
