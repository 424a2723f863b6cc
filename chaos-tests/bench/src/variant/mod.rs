//! Measured variants. Each is set up on its own site, and removed when it is dropped.

mod allowance;
mod banning;
mod choice;
mod edge;
mod installed;
mod kernel;
mod netfilter;
mod program;
mod weir;

pub(crate) use self::{
    allowance::Allowance,
    banning::Banning,
    choice::{Variant, count_behind},
    edge::{Edge, Tool},
    installed::Installed,
    weir::{Bucket, Daemon, Weir},
};
