//! Tests of the program `ratelimit`.

mod acceptance;
mod decisions;
mod deploy;
mod environment;
mod files;
mod layouts;
mod metrics;
mod operation;
mod peers;
mod protection;
mod reflection;
mod state;
pub(crate) mod support;
mod tls;
mod xds;
