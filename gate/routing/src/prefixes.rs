//! The keys `strip_prefix` and `add_prefix`.

use alloc::string::String;

use weir_model::requests::Route;

use crate::path::{PathError, check_start, has_encoded_slash};

/// Returns the path for the service, if the route changes it. `path` is the normal path that took the route.
///
/// # Errors
///
/// [`PathError`], if servers disagree about the end of the stripped prefix, or the result begins like `//host`.
#[inline]
pub fn service_path(route: &Route, path: &str) -> Result<Option<String>, PathError> {
    let rest = match &route.strip_prefix {
        Some(prefix) => strip(path, prefix)?,
        None if route.add_prefix.is_none() => return Ok(None),
        None => path,
    };
    Ok(Some(match &route.add_prefix {
        Some(prefix) => [prefix, rest].concat(),
        None if rest.is_empty() => "/".into(),
        None => check_start(rest).map(|()| rest.into())?,
    }))
}

/// Removes as many segments as `prefix` has.
fn strip<'a>(path: &'a str, prefix: &str) -> Result<&'a str, PathError> {
    let end = path.match_indices('/').nth(prefix.matches('/').count());
    let (stripped, rest) = path.split_at(end.map_or(path.len(), |(at, _)| at));
    // The service may decode the `%2F` of the rest alone, and no reading of the look-up does that.
    if has_encoded_slash(stripped) {
        return Err(PathError::SlashesMoveSegments);
    }
    Ok(rest)
}
