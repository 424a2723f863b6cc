//! The settings that change responses, and their variables.

use http::HeaderName;

use super::variables::{Result, Variables};
use crate::counting::Mode;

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
    /// Add these headers to answers.
    pub headers: Option<HeaderNames>,
    /// The share of a limit from which hits count as near it.
    pub near_limit_ratio: f32,
    /// Be healthy only while the limits have a domain.
    pub needs_domain: bool,
}

/// The names of the headers that describe a limit to the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeaderNames {
    /// The header with the hits that a window allows.
    pub limit: String,
    /// The header with the hits that are left.
    pub remaining: String,
    /// The header with the seconds until the window ends.
    pub reset: String,
}

pub(super) fn read(variables: &Variables) -> Result<Options> {
    let header = |name, default: &str| {
        let header = variables.parsed(name, "the name of a header", |text| {
            HeaderName::try_from(text).is_ok().then(|| text.to_owned())
        });
        Ok(header?.unwrap_or_else(|| default.to_owned()))
    };
    let headers = HeaderNames {
        limit: header("LIMIT_LIMIT_HEADER", "RateLimit-Limit")?,
        remaining: header("LIMIT_REMAINING_HEADER", "RateLimit-Remaining")?,
        reset: header("LIMIT_RESET_HEADER", "RateLimit-Reset")?,
    };
    let has_headers = variables.flag("LIMIT_RESPONSE_HEADERS_ENABLED", false)?;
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
        headers: has_headers.then_some(headers),
        near_limit_ratio: variables.factor("NEAR_LIMIT_RATIO", 0.8)? as f32,
        needs_domain: variables.flag("HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED", false)?,
    })
}
