//! Requests and answers in the JSON form of Protocol Buffers.

use std::num::NonZeroU32;

use prost_types::{Struct, value::Kind};
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::{Map, Value, json};
use weir_gate_core::descriptors::{Descriptor, Entry, Override, Request, Unit};

use crate::wire::ratelimit::{DescriptorStatus, HeaderValue, RateLimitResponse};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonRequest {
    domain: Option<String>,
    descriptors: Option<Vec<JsonDescriptor>>,
    #[serde(alias = "hitsAddend")]
    hits_addend: Option<Number<u32>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonDescriptor {
    entries: Option<Vec<JsonEntry>>,
    limit: Option<JsonOverride>,
    #[serde(alias = "hitsAddend")]
    hits_addend: Option<Number<u64>>,
    #[serde(alias = "isNegativeHits")]
    is_negative_hits: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonEntry {
    key: Option<String>,
    value: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonOverride {
    #[serde(alias = "requestsPerUnit")]
    requests_per_unit: Option<Number<u32>>,
    /// A name or a number.
    unit: Option<Value>,
    #[serde(alias = "unitMultiplier")]
    unit_multiplier: Option<Number<u32>>,
}

/// A whole number, which may stand in quotes or have a fraction of zero.
struct Number<T>(T);

impl<'de, T: TryFrom<u64>> Deserialize<'de> for Number<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        let number = match &value {
            Value::String(text) => text.parse().ok(),
            other => other.as_number().cloned(),
        };
        let whole = number.and_then(|number: serde_json::Number| {
            let float = number
                .as_f64()
                .filter(|float| *float == *float as u64 as f64);
            number.as_u64().or(float.map(|float| float as u64))
        });
        let fitting = whole.and_then(|whole| whole.try_into().ok());
        let bits = 8 * size_of::<T>();
        let error = || format!("found {value}, expected an unsigned integer of {bits} bits");
        fitting.map(Self).ok_or_else(|| D::Error::custom(error()))
    }
}

pub(crate) fn request(body: &[u8]) -> serde_json::Result<Request> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    let request: JsonRequest = serde_json::from_slice(body)?;
    let descriptors = request.descriptors.into_iter().flatten();
    Ok(Request {
        domain: request.domain.unwrap_or_default(),
        descriptors: descriptors.map(descriptor).collect(),
        hits_addend: request.hits_addend.map_or(0, |hits| hits.0),
    })
}

fn descriptor(descriptor: JsonDescriptor) -> Descriptor {
    let entries = descriptor.entries.into_iter().flatten().map(|entry| Entry {
        key: entry.key.unwrap_or_default(),
        value: entry.value.unwrap_or_default(),
    });
    let limit = descriptor.limit.map(|limit| Override {
        requests_per_unit: limit.requests_per_unit.map_or(0, |requests| requests.0),
        unit: limit.unit.and_then(|unit| match unit {
            Value::String(name) => Unit::from_name(&name),
            number => Unit::from_number(number.as_i64()?.try_into().ok()?),
        }),
        multiplier: (limit.unit_multiplier).and_then(|units| NonZeroU32::new(units.0)),
    });
    Descriptor {
        entries: entries.collect(),
        limit,
        hits_addend: descriptor.hits_addend.map(|hits| hits.0),
        is_negative_hits: descriptor.is_negative_hits.unwrap_or(false),
    }
}

pub(crate) fn response(response: &RateLimitResponse) -> Value {
    let metadata = response.dynamic_metadata.as_ref().map(structure);
    message([
        ("overallCode", response.overall_code().as_str_name().into()),
        ("statuses", response.statuses.iter().map(status).collect()),
        (
            "responseHeadersToAdd",
            headers(&response.response_headers_to_add),
        ),
        (
            "requestHeadersToAdd",
            headers(&response.request_headers_to_add),
        ),
        ("dynamicMetadata", metadata.into()),
    ])
}

fn headers(headers: &[HeaderValue]) -> Value {
    let header = |header: &HeaderValue| json!({ "key": header.key, "value": header.value });
    headers.iter().map(header).collect()
}

fn status(status: &DescriptorStatus) -> Value {
    let limit = status.current_limit.as_ref().map(|limit| {
        message([
            ("name", limit.name.as_str().into()),
            ("requestsPerUnit", limit.requests_per_unit.into()),
            ("unit", Unit::from_number(limit.unit).map(Unit::name).into()),
            ("unitMultiplier", limit.unit_multiplier.into()),
        ])
    });
    let reset = status.duration_until_reset;
    let reset = reset.map(|reset| format!("{}s", reset.seconds));
    message([
        ("code", status.code().as_str_name().into()),
        ("currentLimit", limit.into()),
        ("limitRemaining", status.limit_remaining.into()),
        ("durationUntilReset", reset.into()),
    ])
}

/// Returns a message without the fields that have their default value.
fn message<const N: usize>(fields: [(&str, Value); N]) -> Value {
    let is_default = |value: &Value| {
        value.is_null() || value == 0 || value == "" || value.as_array().is_some_and(Vec::is_empty)
    };
    let fields = fields.into_iter().filter(|(_, value)| !is_default(value));
    fields.collect()
}

fn structure(structure: &Struct) -> Value {
    let fields = structure.fields.iter();
    let fields = fields.map(|(name, value)| (name.clone(), any_value(value)));
    fields.collect::<Map<_, _>>().into()
}

fn any_value(value: &prost_types::Value) -> Value {
    match &value.kind {
        None | Some(Kind::NullValue(_)) => Value::Null,
        Some(Kind::BoolValue(flag)) => (*flag).into(),
        Some(Kind::NumberValue(number)) if *number == *number as i64 as f64 => {
            (*number as i64).into()
        }
        Some(Kind::NumberValue(number)) => (*number).into(),
        Some(Kind::StringValue(text)) => text.as_str().into(),
        Some(Kind::ListValue(list)) => list.values.iter().map(any_value).collect(),
        Some(Kind::StructValue(fields)) => structure(fields),
    }
}
