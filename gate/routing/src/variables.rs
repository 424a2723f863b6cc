//! The values of a route's variable segments.

use alloc::{borrow::Cow, format, string::String, vec::Vec};

use crate::path::{
    decode_slashes, fold_case, has_encoded_slash, is_unreserved, names, normalize_path,
};

/// Returns the value of the segment at `position` in a path as the client sent it.
///
/// All spellings that a server may read as one value have the same result: it is decoded, is in lower
/// case, and ends before `;`, `%2F` or `%5C`.
#[must_use]
pub fn variable(sent_path: &str, position: usize) -> Option<Vec<u8>> {
    let decoded = decode_slashes(sent_path);
    let normal = normalize_path(&decoded).ok()?;
    let name = names(&normal).nth(position)?;
    Some(fold_case(&name).into_owned())
}

/// Returns that segment for a service: it is decoded, and keeps its letter case and its encoded slashes.
#[must_use]
pub fn segment(sent_path: &str, position: usize) -> Option<Vec<u8>> {
    // A path with such slashes has no `.` and `..`, or no route.
    let path = match has_encoded_slash(sent_path) {
        true => Cow::Borrowed(sent_path),
        false => normalize_path(sent_path).ok()?,
    };
    names(&path).nth(position).map(Cow::into_owned)
}

/// Returns leading segments of a route's path with the client's values in place of the variables. All
/// characters of these values are escaped, except letters, digits and `-._~`.
#[must_use]
pub fn fill_variables<'a>(prefix: &'a str, sent_path: &str) -> Cow<'a, str> {
    if !prefix.contains('{') {
        return Cow::Borrowed(prefix);
    }
    let decoded = decode_slashes(sent_path);
    let normal = normalize_path(&decoded).unwrap_or_default();
    let mut filled = String::new();
    for (segment, value) in prefix.split('/').skip(1).zip(names(&normal)) {
        filled.push('/');
        if !segment.starts_with('{') {
            filled.push_str(segment);
            continue;
        }
        for &byte in value.iter() {
            if is_unreserved(byte) {
                filled.push(byte.into());
            } else {
                filled += &format!("%{byte:02X}");
            }
        }
    }
    Cow::Owned(filled)
}
