//! Paths with `%2F`, `%5C` or `//`, which a service gets unchanged, and which servers read in different ways.

use alloc::{string::String, vec::Vec};
use core::iter::once;

use weir_model::requests::{HeaderPart, Requests, Route};

use crate::{
    path::{
        BACKSLASH, PathError, SLASH, check_start, decode_separator, decode_slashes,
        decode_unreserved, fill_empty_segments, has_dot_segment, has_encoded_slash, normalize_path,
    },
    tree::Reading,
};

/// A path that is normal apart from its slashes.
pub(super) struct SlashedPath {
    /// The path for the service.
    pub(super) kept: String,
    /// The same with `/` for `%2F`, for `%5C` or for both: in all places, and outside `;parameters`, which Java servers remove first.
    decoded: Vec<String>,
}

impl SlashedPath {
    pub(super) fn is_needed_for(path: &str) -> bool {
        has_encoded_slash(path) || path.contains("//")
    }

    pub(super) fn new(path: &str) -> Result<Self, PathError> {
        if !path.starts_with('/') {
            return Err(PathError::Relative);
        }
        check_start(path)?;
        let kept = decode_unreserved(path)?;
        let everywhere = decode_slashes(&kept).into_owned();
        if has_dot_segment(&everywhere) {
            return Err(PathError::DotsWithSlashes);
        }
        normalize_path(&everywhere)?;
        let bare = kept
            .split('/')
            .filter_map(|segment| segment.split(';').next());
        let bare = Vec::from_iter(bare).join("/");
        let readings = |path: &String| {
            [
                decode_separator(path, SLASH),
                decode_separator(path, BACKSLASH),
                decode_slashes(path).into_owned(),
            ]
        };
        let mut decoded = Vec::new();
        if everywhere != kept {
            decoded.extend([&kept, &bare].into_iter().flat_map(readings));
            decoded.retain(|form| *form != kept && *form != bare || *form == decode_slashes(&bare));
            decoded.sort_unstable();
            decoded.dedup();
        }
        Ok(Self { kept, decoded })
    }

    /// Returns the path with `%2F` and `%5C` as slashes and not.
    pub(super) fn forms(&self) -> impl Iterator<Item = &str> {
        once(&self.kept).chain(&self.decoded).map(String::as_str)
    }

    /// Returns true if a condition holds in each form for all readings of an empty segment: it is skipped,
    /// matches nothing, or matches a variable.
    pub(super) fn all_readings(&self, holds: impl Fn(Reading<'_>) -> bool) -> bool {
        self.forms().all(|form| {
            holds(Reading::whole(form))
                && form.split_once("//").is_none_or(|(path, _)| {
                    holds(Reading { path, is_cut: true })
                        && holds(Reading::whole(&fill_empty_segments(form)))
                })
        })
    }

    /// Refuses `%2F` before a variable that a limit counts by or a header names, since a service may read another segment.
    pub(super) fn check_counted_variables(
        &self,
        requests: &Requests,
        route: &Route,
    ) -> Result<(), PathError> {
        let limits = route.limits.iter().map(|&at| &requests.limits[at]);
        let enforced = limits.filter(|limit| !limit.is_shadow);
        let counted = enforced.flat_map(|limit| limit.counted_positions(route));
        let named = route.sent_parts().map(|part| match part {
            HeaderPart::Path(name) => route.variable_position(name),
            _ => None,
        });
        let last = counted.chain(named).flatten().max();
        let mut before = self.kept.split('/').skip(1).take(last.unwrap_or(0));
        if before.any(has_encoded_slash) {
            return Err(PathError::SlashesMoveSegments);
        }
        Ok(())
    }
}
