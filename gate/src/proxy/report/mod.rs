//! Reports about requests: figures, metrics and the access log.

pub(super) mod access_log;
pub(super) mod figures;
pub(super) mod line;
pub(super) mod metrics;
pub(super) mod snapshot;
