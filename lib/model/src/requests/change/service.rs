//! The settings of a `[[service]]`, as `weir diff` compares them.

use alloc::{
    format,
    string::{String, ToString},
    vec::Vec,
};

use super::{Settings, text, time};
use crate::{
    change::list,
    requests::{HealthCheck, ListedEndpoint, Probe, Registry, Service, ServiceTls, Source},
};

pub(super) fn service(service: &Service) -> Settings<17> {
    let Service {
        name: _,
        source,
        sticky,
        tls: ServiceTls {
            name: tls_name,
            ca_file,
        },
        health,
        idle,
        is_throttled,
        slots,
    } = service;
    let (endpoints, registry) = match source {
        Source::Endpoints(endpoints) => (endpoints.iter().map(endpoint).collect(), None),
        Source::Registry(registry) => (Vec::new(), Some(registry)),
    };
    let [path, format, within, scheme, version, group] =
        registry.map(registry_values).unwrap_or_default();
    let [health_path, grpc, host] = health.as_ref().map(health_values).unwrap_or_default();
    let throttle = if *is_throttled { "adaptive" } else { "off" };
    [
        ("endpoints", list(&endpoints)),
        ("registry.path", path),
        ("registry.format", format),
        ("registry.within", within),
        ("registry.scheme", scheme),
        ("registry.version", version),
        ("registry.group", group),
        ("sticky", text(sticky.as_ref())),
        ("tls.name", text(tls_name.as_ref())),
        ("tls.ca_file", text(ca_file.as_ref())),
        ("health", health_path),
        ("health.grpc", grpc),
        ("health.host", host),
        ("idle", time(Some(*idle))),
        ("throttle", throttle.to_string()),
        (
            "slots.per_endpoint",
            text(slots.map(|slots| slots.per_endpoint)),
        ),
        ("slots.wait", time(slots.map(|slots| slots.wait))),
    ]
}

fn registry_values(registry: &Registry) -> [String; 6] {
    let Registry {
        path,
        format,
        within,
        scheme,
        version,
        group,
    } = registry;
    [
        path.clone(),
        format.name().to_string(),
        list(within),
        scheme.name().to_string(),
        text(version.as_deref().map(visible)),
        text(group.as_deref().map(visible)),
    ]
}

fn endpoint(ListedEndpoint { location, weight }: &ListedEndpoint) -> String {
    match *weight {
        ListedEndpoint::DEFAULT_WEIGHT => location.to_string(),
        weight => format!("{location} (weight {weight})"),
    }
}

fn health_values(HealthCheck { probe, host }: &HealthCheck) -> [String; 3] {
    let host = text(host.as_ref());
    match probe {
        Probe::Path(path) => [path.clone(), String::new(), host],
        Probe::Grpc(service) => [String::new(), visible(service).to_string(), host],
    }
}

/// Returns a text in a form that differs from an absent one, even if it is empty.
const fn visible(text: &str) -> &str {
    if text.is_empty() { "\"\"" } else { text }
}
