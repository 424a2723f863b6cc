//! The settings that change responses, and their variables.

use http::HeaderName;
use weir_counting::Mode;
use weir_gate_core::descriptors::Dots;

use crate::variables::{Result, Variables};

/// Settings that change answers and their metrics.
#[derive(Clone, Debug, PartialEq)]
pub struct Options {
    /// Answer OK to every request.
    pub shadow_mode: bool,
    /// Treat every descriptor as a quota.
    pub quota_mode: bool,
    /// The rule for requests of which some descriptors are over their limit.
    pub mode: Mode,
    /// Add dynamic metadata to answers.
    pub dynamic_metadata: bool,
    /// Add these headers to the response to the client.
    pub headers: Option<HeaderNames>,
    /// Add these headers to the request to the upstream.
    pub request_headers: Option<HeaderNames>,
    /// Add headers for each unit to the response to the client.
    pub per_unit_headers: bool,
    /// Let windows of one month follow the calendar, in UTC.
    pub calendar_months: bool,
    /// The share of a limit from which hits count as near it.
    pub near_limit_ratio: f32,
    /// The treatment of dots in the names of metrics.
    pub metric_dots: Dots,
    /// Be healthy only while the limits have a domain.
    pub needs_domain: bool,
}

/// The names of the headers that describe a limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeaderNames {
    /// The header with the hits that a window allows.
    pub limit: String,
    /// The header with the hits that are left.
    pub remaining: String,
    /// The header with the seconds until the window ends.
    pub reset: String,
}

pub(crate) fn read(variables: &Variables) -> Result<Options> {
    let stops = variables.flag("STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT", false)?;
    Ok(Options {
        shadow_mode: variables.flag("SHADOW_MODE", false)?,
        quota_mode: variables.flag("QUOTA_MODE", false)?,
        mode: if stops {
            Mode::StopWhenOver
        } else {
            Mode::CountAll
        },
        dynamic_metadata: variables.flag("RESPONSE_DYNAMIC_METADATA", false)?,
        headers: header_names(
            variables,
            "LIMIT_RESPONSE_HEADERS_ENABLED",
            [
                "LIMIT_LIMIT_HEADER",
                "LIMIT_REMAINING_HEADER",
                "LIMIT_RESET_HEADER",
            ],
        )?,
        request_headers: header_names(
            variables,
            "LIMIT_REQUEST_HEADERS_ENABLED",
            [
                "LIMIT_REQUEST_LIMIT_HEADER",
                "LIMIT_REQUEST_REMAINING_HEADER",
                "LIMIT_REQUEST_RESET_HEADER",
            ],
        )?,
        per_unit_headers: variables.flag("LIMIT_PER_UNIT_HEADERS_ENABLED", false)?,
        calendar_months: variables.flag("USE_CALENDAR_MONTH_RATE_LIMIT", false)?,
        near_limit_ratio: variables.factor("NEAR_LIMIT_RATIO", 0.8)? as f32,
        metric_dots: if variables.flag("SANITIZE_DESCRIPTOR_METRIC_DOTS", false)? {
            Dots::Replaced
        } else {
            Dots::Kept
        },
        needs_domain: variables.flag("HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED", false)?,
    })
}

/// Reads the variables that name three headers, if the variable `switch` is true.
fn header_names(
    variables: &Variables,
    switch: &str,
    [limit, remaining, reset]: [&str; 3],
) -> Result<Option<HeaderNames>> {
    variables.when(variables.flag(switch, false)?, |variables| {
        let header = |name, default: &str| {
            let header = variables.parsed(name, "the name of a header", |text| {
                HeaderName::try_from(text).is_ok().then(|| text.to_owned())
            });
            Ok(header?.unwrap_or_else(|| default.to_owned()))
        };
        Ok(HeaderNames {
            limit: header(limit, "RateLimit-Limit")?,
            remaining: header(remaining, "RateLimit-Remaining")?,
            reset: header(reset, "RateLimit-Reset")?,
        })
    })
}
