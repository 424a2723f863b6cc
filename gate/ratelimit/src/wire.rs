//! The messages on the wire, and their conversions.

use std::num::NonZeroU32;

use prost_types::Struct;
use weir_gate_core::descriptors::{
    Descriptor, Document, Entry, LimitRule, Override, Request, Rule, Status, Unit,
};

/// The limits of all domains, with metadata as Envoy's messages have it.
pub type Limits = weir_gate_core::descriptors::Limits<prost_types::Struct>;

/// Envoy's rate limit service.
#[allow(missing_docs, clippy::all, reason = "generated")]
pub mod ratelimit {
    tonic::include_proto!("envoy.service.ratelimit.v3");
}

/// The reflection service of gRPC.
#[allow(missing_docs, clippy::all, reason = "generated")]
pub mod reflection {
    tonic::include_proto!("grpc.reflection.v1");
}

/// Envoy's aggregated discovery service.
#[allow(missing_docs, clippy::all, reason = "generated")]
pub mod discovery {
    tonic::include_proto!("envoy.service.discovery.v3");

    /// The type of the resource [`RateLimitConfig`].
    pub const TYPE_URL: &str = "type.googleapis.com/ratelimit.config.ratelimit.v3.RateLimitConfig";
}

pub(crate) fn request(request: ratelimit::RateLimitRequest) -> Request {
    Request {
        domain: request.domain,
        descriptors: request.descriptors.into_iter().map(descriptor).collect(),
        hits_addend: request.hits_addend,
    }
}

fn descriptor(descriptor: ratelimit::Descriptor) -> Descriptor {
    Descriptor {
        entries: descriptor.entries.into_iter().map(entry).collect(),
        limit: descriptor.limit.map(|limit| Override {
            requests_per_unit: limit.requests_per_unit,
            unit: Unit::from_number(limit.unit),
            multiplier: limit.unit_multiplier.and_then(NonZeroU32::new),
        }),
        hits_addend: descriptor.hits_addend,
        is_negative_hits: descriptor.is_negative_hits,
    }
}

fn entry(entry: ratelimit::Entry) -> Entry {
    // Other bytes are read as Latin-1, the traditional encoding of headers, so that they stay distinct.
    let value = String::from_utf8(entry.value)
        .unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect());
    Entry {
        key: entry.key,
        value,
    }
}

pub(crate) const fn code(is_over: bool) -> i32 {
    if is_over {
        ratelimit::Code::OverLimit as i32
    } else {
        ratelimit::Code::Ok as i32
    }
}

pub(crate) fn status(status: &Status<'_, Struct>) -> ratelimit::DescriptorStatus {
    let name = status.selection.limit().map(|limit| limit.name.as_str());
    ratelimit::DescriptorStatus {
        code: code(status.is_over()),
        current_limit: status.selection.rate().map(|rate| ratelimit::RateLimit {
            requests_per_unit: rate.requests,
            unit: rate.unit as i32,
            name: name.unwrap_or_default().to_owned(),
            unit_multiplier: rate.multiplier.map(NonZeroU32::get),
        }),
        limit_remaining: status.remaining(),
        duration_until_reset: status.reset_seconds().map(|seconds| prost_types::Duration {
            seconds: seconds.try_into().unwrap_or(i64::MAX),
            nanos: 0,
        }),
    }
}

pub(crate) fn document(config: discovery::RateLimitConfig) -> Document<Struct> {
    Document {
        domain: config.domain.into(),
        rules: config.descriptors.into_iter().map(rule).collect(),
    }
}

/// Converts a descriptor. prost has bounded its depth.
fn rule(descriptor: discovery::RateLimitDescriptor) -> Rule<Struct> {
    let limit = descriptor.rate_limit.map(|policy| {
        let unit = Unit::from_number(policy.unit).map_or("UNKNOWN", Unit::name);
        let replaces = policy.replaces.into_iter();
        LimitRule {
            unit: unit.to_owned().into(),
            requests_per_unit: policy.requests_per_unit,
            unlimited: policy.unlimited,
            name: policy.name,
            replaces: replaces.map(|replaced| replaced.name.into()).collect(),
            ..LimitRule::default()
        }
    });
    Rule {
        key: descriptor.key.into(),
        value: descriptor.value,
        limit,
        rules: descriptor.descriptors.into_iter().map(rule).collect(),
        shadow_mode: descriptor.shadow_mode,
        quota_mode: descriptor.quota_mode,
        detailed_metric: descriptor.detailed_metric,
        metadata: descriptor.metadata,
        ..Rule::default()
    }
}
