//! The proxy: protocols, refusals, endpoints, and the cases of security.

mod access_log;
mod endpoints;
mod frames;
mod framing;
mod headers;
mod http2;
mod https;
mod refusals;
mod setup;
mod slow;
mod streams;
