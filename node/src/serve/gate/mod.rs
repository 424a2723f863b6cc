//! The services for the gates of this host, on a local socket of their own.

mod leases;

pub use leases::Leases;
