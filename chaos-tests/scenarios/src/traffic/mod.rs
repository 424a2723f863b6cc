//! Traffic of clients: UDP packets at rates that can change at any time, and TCP flows with congestion
//! control.

mod frame;
mod generator;
mod mix;
mod pace;
pub(crate) mod probe;
mod query;
pub(crate) mod requests;
mod senders;
mod socket;
mod tcp_flows;

pub(crate) use self::requests::{RequestLoad, Service, request, requests_file};
pub use socket::{BATCH, FrameSocket};
pub(crate) use {
    frame::{Flow, SourcePool},
    generator::{Generator, Sent},
    mix::{Mix, Stream},
    query::Path,
    senders::{Class, Senders},
    tcp_flows::TcpFlows,
};
