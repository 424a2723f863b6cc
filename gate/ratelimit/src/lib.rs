//! Envoy's rate limit service, as a replacement for the reference server `envoyproxy/ratelimit`.
//!
//! [`Service`] decides about requests and knows no socket and no variable. [`run`] runs it with the
//! ports, limits and metrics of [`Settings`], which [`from_environment`] reads.
#![forbid(unsafe_code)]

mod address;
mod arms;
mod counting_variables;
mod embedded;
mod environment;
pub mod files;
mod forms;
mod grpc;
mod http;
mod json;
mod load_error;
pub mod logs;
mod metadata;
mod metrics;
mod options;
mod reloading;
mod reminder;
mod server;
mod service;
mod settings;
mod source_variables;
mod unused_variables;
mod variables;
pub mod wire;
mod xds;

pub use address::{Address, XdsAddress};
pub use embedded::Embedded;
pub use environment::LISTEN_WITHOUT_PEERS;
pub use environment::{Environment, GateEnvironment, from_environment, gate_from_environment};
pub use load_error::LoadError;
pub use metrics::settings::{Prometheus, Sink, Statsd};
pub use options::{HeaderNames, Options};
pub use server::{ServeError, run};
pub use service::Service;
pub use settings::{Grpc, RetryPauses, Settings, Source, Xds};
pub use variables::VariableError;
pub use wire::Limits;
