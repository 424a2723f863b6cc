//! Gates, backends and clients. Every address is one of the test's own, on loopback.

mod backend;
mod client;
mod gate;
mod load;
#[path = "../../ratelimit/support/mod.rs"]
#[allow(dead_code, unused_imports, reason = "another binary uses all of it")]
pub(crate) mod ratelimit;
mod raw;

pub(crate) use self::{
    backend::{Backend, Received, answer},
    client::{Body, Client, Reply, body, get, request},
    gate::{Gate, PROGRAM},
    load::Load,
    ratelimit::{Authority, DEADLINE, Process, free_address, in_one_window, until},
    raw::Raw,
};
