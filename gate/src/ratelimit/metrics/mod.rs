//! The metrics of the reference server. A call only adds to atomic numbers; names are formatted when
//! metrics are read.

pub(super) mod counters;
mod datadog;
mod dialect;
mod mapper;
mod names;
pub(super) mod prometheus;
pub(super) mod settings;
pub(super) mod snapshot;
pub(super) mod statsd;
mod times;
