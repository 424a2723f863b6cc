//! The services for the gates of this host, on a local socket of their own.

mod connections;
mod endpoints;
mod experiments;
mod leases;
mod members;
mod relay;
mod tokens;
mod tunnels;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use endpoints::EndpointsService;
pub use experiments::ExperimentFeedService;
pub use leases::{Leases, PortDefaults};
pub use relay::GateRelay;
pub use tokens::TokensService;
pub use tunnels::{TunnelEntrance, TunnelExit, Tunnels};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
