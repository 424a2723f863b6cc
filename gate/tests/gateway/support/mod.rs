//! Gates, backends and clients. Every address is one of the test's own, on loopback.

mod backend;
mod client;
mod gate;
mod load;
mod raw;

pub(crate) use self::{
    backend::{Backend, Received, answer},
    client::{Body, Client, Reply, body, get, request},
    gate::{Gate, PROGRAM},
    load::Load,
    raw::Raw,
};
pub(crate) use crate::ratelimit::support::{
    self as ratelimit, Authority, DEADLINE, Process, free_address, in_one_window, until,
};
