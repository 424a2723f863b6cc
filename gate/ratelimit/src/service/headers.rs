//! The headers that describe limits to the client and to the upstream.

use std::collections::BTreeMap;

use prost_types::Struct;
use weir_gate_core::descriptors::{CountedStatuses, Rate, Status};

use crate::{
    options::{HeaderNames, Options},
    wire::ratelimit::HeaderValue,
};

pub(super) fn for_client(
    options: &Options,
    decision: &CountedStatuses<'_, Struct>,
) -> Vec<HeaderValue> {
    let tightest = of_tightest(options.headers.as_ref(), decision).unwrap_or_default();
    if !options.per_unit_headers {
        return tightest;
    }
    per_unit(decision.statuses()).chain(tightest).collect()
}

pub(super) fn for_upstream(
    options: &Options,
    decision: &CountedStatuses<'_, Struct>,
) -> Vec<HeaderValue> {
    of_tightest(options.request_headers.as_ref(), decision).unwrap_or_default()
}

fn of_tightest(
    names: Option<&HeaderNames>,
    decision: &CountedStatuses<'_, Struct>,
) -> Option<Vec<HeaderValue>> {
    let names = names?;
    let status = decision.tightest()?;
    Some(vec![
        header(&names.limit, status.selection.rate()?.requests),
        header(&names.remaining, status.remaining()),
        header(&names.reset, status.reset_seconds()?),
    ])
}

/// Describes the limit with the least remaining of each unit, in the order in which the units appear.
fn per_unit(statuses: &[Status<'_, Struct>]) -> impl Iterator<Item = HeaderValue> {
    let mut tightest = Vec::new();
    let mut places = BTreeMap::new();
    for status in statuses {
        let Some(rate) = status.selection.rate() else {
            continue;
        };
        let remaining = status.remaining();
        let place = *places
            .entry((rate.unit.name(), rate.units()))
            .or_insert(tightest.len());
        match tightest.get(place) {
            None => tightest.push((rate, remaining)),
            Some(&(_, least)) if remaining < least => tightest[place] = (rate, remaining),
            Some(_) => {}
        }
    }
    tightest.into_iter().flat_map(|(rate, remaining)| {
        let unit = unit_name(rate);
        [
            header(format!("RateLimit-Limit-{unit}"), rate.requests),
            header(format!("RateLimit-Remaining-{unit}"), remaining),
        ]
    })
}

/// Returns a name such as `Minutes`, or `5-Minutes` with a multiplier.
fn unit_name(rate: Rate) -> String {
    let mut name = format!("{}s", rate.unit.name());
    name[1..].make_ascii_lowercase();
    match rate.units() {
        1 => name,
        units => format!("{units}-{name}"),
    }
}

fn header(name: impl Into<String>, value: impl Into<u64>) -> HeaderValue {
    HeaderValue {
        key: name.into(),
        value: value.into().to_string(),
    }
}
