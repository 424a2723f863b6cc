//! The dynamic metadata of an answer.

use std::collections::btree_map::Entry;

use prost_types::{Struct, Value, value::Kind};
use weir_gate_core::descriptors::{Descriptor, Override, Request, Status, Unit};

/// Returns the request, and the metadata of all limits that passed.
pub(super) fn dynamic(request: &Request, statuses: &[Status<'_, Struct>]) -> Struct {
    let mut passed = Struct::default();
    for status in statuses.iter().filter(|status| !status.is_over()) {
        let limit = status.selection.limit();
        let limit = limit.filter(|limit| limit.rate.is_some());
        if let Some(metadata) = limit.and_then(|limit| limit.metadata.as_ref()) {
            merge(&mut passed, metadata);
        }
    }
    let descriptors: Vec<Value> = request.descriptors.iter().map(descriptor).collect();
    let hits = Some(request.hits_addend).filter(|hits| *hits != 0);
    let passed = Some(passed.fields).filter(|fields| !fields.is_empty());
    present([
        ("domain", Some(request.domain.as_str().into())),
        ("descriptors", Some(descriptors.into())),
        ("hitsAddend", hits.map(Value::from)),
        ("metadata", passed.map(Value::from)),
    ])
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
