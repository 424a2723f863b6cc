//! The proxy: it accepts HTTP, decides about each request, and forwards it to a service.
//!
//! `server` gives each connection to a `worker`, which has one core. `client` speaks with the client,
//! `exchange` takes one request from its head to the end of its answer, and `upstream` speaks with
//! services. Both sides receive and send through `body`. [`Gateway`] has the policy that all workers
//! share.

mod address;
mod body;
mod cause;
mod client;
mod driver;
mod exchange;
mod figures;
mod gateway;
mod grpc;
mod headers;
mod health_rounds;
mod hints;
pub mod policy;
mod report;
pub mod secrets;
mod server;
mod settings;
mod simple;
mod socket;
mod task;
mod templates;
pub mod throttle;
mod trusted_headers;
mod unlisted_proxy;
mod upstream;
mod watch;
mod worker;

pub use self::{
    client::proxy_protocol,
    exchange::explain::{DescribedRequest, Explanation},
    exchange::treatment::{ChangedNames, FixedHead, Treatment},
    gateway::Gateway,
    report::snapshot::{EndpointSnapshot, RouteSnapshot, ServiceSnapshot, Snapshot},
    server::serve,
    settings::{Bounds, Listeners, Settings, StartError},
    trusted_headers::TrustedHeaders,
};
