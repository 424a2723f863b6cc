//! Reports about requests: snapshots, metrics and the access log.

pub(crate) mod access_log;
pub(crate) mod line;
pub(crate) mod metrics;
pub(crate) mod snapshot;
