//! The dynamic metadata of an answer.

use std::collections::btree_map::Entry;

use prost_types::{Struct, Value, value::Kind};
use weir_gate_core::descriptors::{
    Backend, CountedStatuses, Descriptor, Override, Request, Status, Unit,
};

/// Returns the request, the metadata and backends that passed, and the limits that were over.
pub(crate) fn dynamic(
    request: &Request,
    decision: &CountedStatuses<'_, Struct>,
    all_are_shadows: bool,
) -> Struct {
    let mut passed = Struct::default();
    for status in decision.passed() {
        let limit = status.selection.limit();
        if let Some(metadata) = limit.and_then(|limit| limit.metadata.as_ref()) {
            merge(&mut passed, metadata);
        }
    }
    let descriptors: Vec<Value> = request.descriptors.iter().map(descriptor).collect();
    let hits = Some(request.hits_addend).filter(|hits| *hits != 0);
    let passed = Some(passed.fields).filter(|fields| !fields.is_empty());
    let backends = decision.passed_backends().into_iter().map(backend);
    let over = decision
        .statuses()
        .iter()
        .filter_map(|status| over_limit(status, all_are_shadows));
    present([
        ("domain", Some(request.domain.as_str().into())),
        ("descriptors", Some(descriptors.into())),
        ("hitsAddend", hits.map(Value::from)),
        ("metadata", passed.map(Value::from)),
        ("passedBackends", list_unless_empty(backends.collect())),
        ("overLimits", list_unless_empty(over.collect())),
    ])
}

fn backend(backend: Backend<'_>) -> Value {
    let described = present([
        (Backend::NAME_KEY, Some(backend.name.into())),
        (Backend::MODEL_KEY, Some(backend.model.into())),
    ]);
    described.fields.into()
}

/// Describes a limit if it is over, also in shadow mode.
fn over_limit(status: &Status<'_, Struct>, all_are_shadows: bool) -> Option<Value> {
    let rate = status.selection.rate().filter(|_| status.is_exceeded())?;
    let limit = status.selection.limit();
    let name = limit.map(|limit| limit.name.as_str());
    let is_shadow = all_are_shadows || status.selection.is_shadow();
    let described = present([
        ("descriptor", Some((status.descriptor as f64).into())),
        (
            "name",
            name.filter(|name| !name.is_empty()).map(Value::from),
        ),
        ("path", limit.map(|limit| limit.path.as_str().into())),
        ("requestsPerUnit", Some(rate.requests.into())),
        ("unit", Some(rate.unit.name().into())),
        (
            "unitMultiplier",
            rate.multiplier.map(|units| units.get().into()),
        ),
        ("burst", rate.burst.map(|burst| burst.get().into())),
        ("shadowMode", Some(is_shadow.into())),
    ]);
    Some(described.fields.into())
}

fn list_unless_empty(values: Vec<Value>) -> Option<Value> {
    (!values.is_empty()).then(|| values.into())
}

fn descriptor(descriptor: &Descriptor) -> Value {
    let entries = descriptor.entries.iter();
    let entries = entries.map(|entry| format!("{}={}", entry.key, entry.value).into());
    let hits = descriptor.hits_addend.map(|hits| hits as f64);
    let described = present([
        ("entries", Some(entries.collect::<Vec<Value>>().into())),
        ("limit", descriptor.limit.map(as_text).map(Value::from)),
        ("hitsAddend", hits.map(Value::from)),
    ]);
    described.fields.into()
}

/// Formats a limit in the text format of Protocol Buffers.
fn as_text(limit: Override) -> String {
    let unit = limit.unit.map_or("UNKNOWN", Unit::name);
    let text = format!("requests_per_unit:{} unit:{unit}", limit.requests_per_unit);
    match limit.multiplier {
        Some(units) => format!("{text} unit_multiplier:{{value:{units}}}"),
        None => text,
    }
}

fn present<const N: usize>(fields: [(&str, Option<Value>); N]) -> Struct {
    let fields = fields.into_iter();
    let fields = fields.filter_map(|(name, value)| Some((name.to_owned(), value?)));
    Struct {
        fields: fields.collect(),
    }
}

/// Adds the fields that `first` lacks, at every depth.
fn merge(first: &mut Struct, second: &Struct) {
    for (name, value) in &second.fields {
        match first.fields.entry(name.clone()) {
            Entry::Vacant(missing) => {
                missing.insert(value.clone());
            }
            Entry::Occupied(found) => {
                if let (Some(Kind::StructValue(first)), Some(Kind::StructValue(second))) =
                    (&mut found.into_mut().kind, &value.kind)
                {
                    merge(first, second);
                }
            }
        }
    }
}
