//! The receivers of metrics, and their variables.

use std::{sync::Arc, time::Duration};

use weir_model::exposition::Exposition;

use super::{
    datadog,
    dialect::Dialect,
    mapper::Mapper,
    names::{self, sanitized},
    prometheus,
    snapshot::Snapshot,
};
use crate::{
    address::{ANY_HOST, Address},
    variables::{Result, VariableError, Variables},
};

/// The consequence of an unusable address, with which the reference server starts too.
const NO_SINK: &str = "serving without metrics";

/// The receiver of metrics.
#[derive(Clone, Debug)]
pub enum Sink {
    /// statsd or DogStatsD.
    Statsd(Statsd),
    /// Prometheus.
    Prometheus(Arc<Prometheus>),
}

/// A statsd or DogStatsD server.
#[derive(Clone, Debug)]
pub struct Statsd {
    /// Its address.
    pub address: Address,
    /// The time between two flushes.
    pub interval: Duration,
    pub(super) transport: Transport,
    pub(super) dialect: Dialect,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Transport {
    Tcp,
    /// UDP cannot tell which address of a name listens, so one family is preferred.
    Udp {
        prefers_ipv6: bool,
    },
}

/// The page that Prometheus reads.
#[derive(Debug)]
pub struct Prometheus {
    /// Its address.
    pub address: Address,
    /// Its path.
    pub path: String,
    /// Show response times in milliseconds.
    in_milliseconds: bool,
    mapper: Option<Mapper>,
}

impl Prometheus {
    pub(crate) fn page(&self, snapshot: &Snapshot) -> String {
        let mut page = Exposition::default();
        match &self.mapper {
            Some(mapper) => mapper.write(snapshot, &mut page),
            None => prometheus::write(snapshot, self.in_milliseconds, &mut page),
        }
        page.into_text()
    }
}

pub(crate) fn read(variables: &Variables) -> Result<Option<Sink>> {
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
    let prometheus = variables.when(is_prometheus, prometheus)?;
    Ok(statsd.or(prometheus).flatten())
}

fn statsd(variables: &Variables, is_datadog: bool) -> Result<Option<Sink>> {
    let tags = extra_tags(variables)?;
    let datadog = variables.when(is_datadog, |variables| {
        Ok(datadog::dialect(variables, &tags))
    })?;
    let transport = variables.when(!is_datadog, |variables| Ok(transport(variables)))?;
    let interval = variables.interval("STATS_FLUSH_INTERVAL", Duration::from_secs(10))?;
    let address = variables.address("STATSD_", "localhost", 8125);
    Ok(variables.or_warn(address, NO_SINK).map(|address| {
        Sink::Statsd(Statsd {
            address,
            interval,
            transport: transport.unwrap_or(Transport::Udp {
                prefers_ipv6: false,
            }),
            dialect: datadog.unwrap_or_else(|| Dialect::Plain {
                tags: names::of_tags(&tags),
            }),
        })
    }))
}

fn extra_tags(variables: &Variables) -> Result<Vec<(String, String)>> {
    let tags = variables.pairs("EXTRA_TAGS", ':')?.into_iter();
    Ok(tags
        .map(|(name, value)| (sanitized(&name), sanitized(&value)))
        .collect())
}

fn transport(variables: &Variables) -> Transport {
    let protocol = variables.text_or("STATSD_PROTOCOL", "tcp");
    match protocol.to_ascii_lowercase().as_str() {
        "tcp" | "tcp4" | "tcp6" => Transport::Tcp,
        udp @ ("udp" | "udp4" | "udp6") => Transport::Udp {
            prefers_ipv6: udp == "udp6",
        },
        _ => {
            variables.warn(format!(
                "STATSD_PROTOCOL={protocol}: expected tcp or udp; using tcp"
            ));
            Transport::Tcp
        }
    }
}

fn prometheus(variables: &Variables) -> Result<Option<Sink>> {
    let path = variables.parsed("PROMETHEUS_PATH", "a path such as /metrics", |text| {
        text.starts_with('/').then(|| text.to_owned())
    })?;
    let in_milliseconds = variables.flag("PROMETHEUS_RESPONSE_TIME_AS_MILLISECONDS", false)?;
    let mapper = mapper(variables, in_milliseconds);
    let address = variables.host_and_port("PROMETHEUS_ADDR", ANY_HOST, 9090);
    Ok(variables.or_warn(address, NO_SINK).map(|address| {
        Sink::Prometheus(Arc::new(Prometheus {
            address,
            path: path.unwrap_or_else(|| "/metrics".to_owned()),
            in_milliseconds,
            mapper,
        }))
    }))
}

/// Reads the mapping file. Its faults are warnings, since limits matter more than the names of metrics.
fn mapper(variables: &Variables, in_milliseconds: bool) -> Option<Mapper> {
    const NAME: &str = "PROMETHEUS_MAPPER_YAML";
    let path = variables.path(NAME)?;
    let tags = variables.or_warn(extra_tags(variables), "metrics have no tags");
    let tags = names::of_tags(&tags.unwrap_or_default());
    let loaded = Mapper::load(&path, tags, in_milliseconds)
        .map_err(|error| VariableError(format!("{NAME}: {error}")));
    let (mapper, warnings) = variables.or_warn(loaded, "metrics keep their usual names")?;
    for warning in warnings {
        variables.warn(format!("{NAME}: {warning}"));
    }
    Some(mapper)
}
