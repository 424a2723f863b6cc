//! The parts of experiments that a node and a gate without a node run alike.
//!
//! [`Judges`] look at the live experiments and write to a [`Store`], which is ZooKeeper or a directory. [`RowFiles`] keep
//! this host's copy of the users' rows. [`commands`] has the steps of the operators' service that need no store.
#![forbid(unsafe_code)]

pub mod commands;
mod journal;
mod judges;
mod pending;
mod row_files;
mod store;

pub use self::{
    judges::{Judges, LOOK_PERIOD, Reports},
    pending::PendingTallies,
    row_files::{RowFile, RowFiles, SUFFIX as ROWS_SUFFIX, WAIT_PERIOD},
    store::{Store, for_console, report},
};
