//! The receivers of metrics, and their variables.

use std::{collections::BTreeMap, time::Duration};

use crate::ratelimit::{
    settings::{ANY_HOST, Address},
    variables::{Result, VariableError, Variables},
};

/// The receiver of metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sink {
    /// statsd or DogStatsD.
    Statsd(Statsd),
    /// Prometheus.
    Prometheus {
        /// The address that it reads.
        address: Address,
        /// The path that it reads.
        path: String,
        /// Show response times in milliseconds.
        in_milliseconds: bool,
    },
}

/// A statsd or DogStatsD server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statsd {
    /// Its address.
    pub address: Address,
    /// True for DogStatsD.
    pub is_datadog: bool,
    /// Tags of every metric.
    pub tags: BTreeMap<String, String>,
    /// The time between two flushes.
    pub interval: Duration,
}

pub(in crate::ratelimit) fn read(variables: &Variables) -> Result<Option<Sink>> {
    let is_on = !variables.flag("DISABLE_STATS", false)?;
    let is_statsd = variables.flag("USE_STATSD", true)? && is_on;
    let is_datadog = variables.flag("USE_DOG_STATSD", false)? && is_on;
    let is_prometheus = variables.flag("USE_PROMETHEUS", false)? && is_on;
    if u8::from(is_statsd) + u8::from(is_datadog) + u8::from(is_prometheus) > 1 {
        return Err(VariableError(format!(
            "USE_STATSD={is_statsd}, USE_DOG_STATSD={is_datadog}, USE_PROMETHEUS={is_prometheus}: \
             expected one metrics sink only; USE_STATSD is true by default"
        )));
    }
    let statsd = variables.when(is_statsd || is_datadog, |variables| {
        statsd(variables, is_datadog)
    })?;
    Ok(statsd.or(variables.when(is_prometheus, prometheus)?))
}

fn statsd(variables: &Variables, is_datadog: bool) -> Result<Sink> {
    Ok(Sink::Statsd(Statsd {
        address: variables.address("STATSD_", "localhost", 8125)?,
        is_datadog,
        tags: variables.pairs("EXTRA_TAGS", ':')?,
        interval: variables.interval("STATS_FLUSH_INTERVAL", Duration::from_secs(10))?,
    }))
}

fn prometheus(variables: &Variables) -> Result<Sink> {
    let path = variables.parsed("PROMETHEUS_PATH", "a path such as /metrics", |text| {
        text.starts_with('/').then(|| text.to_owned())
    })?;
    Ok(Sink::Prometheus {
        address: variables.host_and_port("PROMETHEUS_ADDR", ANY_HOST, 9090)?,
        path: path.unwrap_or_else(|| "/metrics".to_owned()),
        in_milliseconds: variables.flag("PROMETHEUS_RESPONSE_TIME_AS_MILLISECONDS", false)?,
    })
}
