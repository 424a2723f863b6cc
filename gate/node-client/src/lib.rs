//! The gate's client of its node: the socket, streams that reconnect, and saved copies of their content.
#![forbid(unsafe_code)]

mod saved_copy;
mod socket;
mod subscription;

pub use self::{
    saved_copy::SavedCopy,
    socket::{connect, introduce},
    subscription::{Subscriber, next_message, subscribe, within},
};
