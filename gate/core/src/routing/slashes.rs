//! Paths with `%2F` or `//`, which a service gets unchanged, and which servers read in different ways.

use alloc::string::String;

use super::path::{
    PathError, check_start, decode_unreserved, has_dot_segment, has_encoded_slash, normalize_path,
};

/// A path that is normal apart from its slashes.
pub(super) struct SlashedPath {
    /// The path for the service.
    pub(super) kept: String,
    /// The same with `/` for `%2F`.
    decoded: String,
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
        let decoded = kept.replace("%2F", "/").replace("%2f", "/");
        if has_dot_segment(&decoded) {
            return Err(PathError::DotsWithSlashes);
        }
        normalize_path(&decoded)?;
        Ok(Self { kept, decoded })
    }

    /// Returns the paths by which a server may route: with `%2F` as a slash or not, and `//` as one slash or two.
    pub(super) fn readings(&self) -> [&str; 4] {
        let Self { kept, decoded } = self;
        [
            kept,
            decoded,
            before_empty_segment(kept),
            before_empty_segment(decoded),
        ]
    }
}

/// Returns the part that routes can match if `//` is not merged, since no route has an empty segment.
fn before_empty_segment(path: &str) -> &str {
    path.split_once("//").map_or(path, |(before, _)| before)
}
