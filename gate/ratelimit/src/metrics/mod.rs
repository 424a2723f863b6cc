//! The metrics of the reference server. A call only adds to atomic numbers; names are formatted when
//! metrics are read.

pub(crate) mod counters;
mod datadog;
mod dialect;
mod mapper;
mod names;
pub(crate) mod prometheus;
pub(crate) mod settings;
pub(crate) mod snapshot;
pub(crate) mod statsd;
mod times;
