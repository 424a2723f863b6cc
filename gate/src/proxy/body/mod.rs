//! Bodies in transit.

/// A body that the gate receives.
pub(crate) type Inbound = hyper::body::Incoming;
