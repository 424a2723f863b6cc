//! The console: read-only web pages, which a node and a gate without a node serve alike.
//!
//! Each of the two is a [`Source`] of data. The pages about packets belong to the node, and use the
//! [`Frame`] and the scripts of this crate.
#![forbid(unsafe_code)]

pub mod access;
mod bans;
mod changes;
mod customers;
mod differences;
mod experiments;
mod files;
mod frame;
mod kept;
mod query;
mod recorder;
mod rejected;
mod requests;
mod routes;
mod source;
mod table;

pub use self::{
    differences::Differences,
    frame::{Frame, Host},
    kept::Kept,
    query::{Filter, Listing},
    recorder::Recorder,
    routes::{UPDATE_PERIOD, routes},
    source::{Document, Source},
};
pub use rejected::rejected_files;
