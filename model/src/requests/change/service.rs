//! The settings of a `[[service]]`, as `weir diff` compares them.

use alloc::string::{String, ToString};

use super::{Settings, text};
use crate::{
    change::list,
    requests::{Registry, Service, Source},
};

pub(super) fn service(service: &Service) -> Settings<7> {
    let Service {
        name: _,
        source,
        health,
        is_throttled,
    } = service;
    let (endpoints, registry) = match source {
        Source::Endpoints(endpoints) => (list(endpoints), None),
        Source::Registry(registry) => (String::new(), Some(registry)),
    };
    let [path, format, within, scheme] = registry.map(registry_values).unwrap_or_default();
    let throttle = if *is_throttled { "adaptive" } else { "off" };
    [
        ("endpoints", endpoints),
        ("registry.path", path),
        ("registry.format", format),
        ("registry.within", within),
        ("registry.scheme", scheme),
        ("health", text(health.as_ref())),
        ("throttle", throttle.to_string()),
    ]
}

fn registry_values(registry: &Registry) -> [String; 4] {
    let Registry {
        path,
        format,
        within,
        scheme,
    } = registry;
    [
        path.clone(),
        format.name().to_string(),
        list(within),
        scheme.name().to_string(),
    ]
}
