//! The named parts of a request: headers, cookies, and the parameters of its query.

use http::{
    HeaderMap, Uri,
    header::{CONTENT_LENGTH, COOKIE},
};
use percent_encoding::percent_decode_str;

/// Returns the declared length of a body, in bytes.
pub(crate) fn content_length(headers: &HeaderMap) -> Option<u64> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// Returns the values of all cookies with a name, without quotation marks around them.
pub(crate) fn cookies<'a>(headers: &'a HeaderMap, name: &str) -> impl Iterator<Item = &'a [u8]> {
    let lines = headers.get_all(COOKIE).into_iter();
    let pairs = lines.flat_map(|line| cookie_pairs(line.as_bytes()));
    pairs.filter_map(move |pair| cookie(name, pair))
}

/// Returns the first of those values, with less work.
pub(crate) fn first_cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a [u8]> {
    cookie_pairs(headers.get(&COOKIE)?.as_bytes())
        .find_map(|pair| cookie(name, pair))
        .or_else(|| cookies(headers, name).next())
}

/// Splits a line at its semicolons. Browsers send hundreds of bytes, so it searches many at a time.
#[inline]
fn cookie_pairs(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let (pair, after) = rest.split_at(memchr::memchr(b';', rest).unwrap_or(rest.len()));
        rest = after.get(1..).unwrap_or_default();
        Some(pair)
    })
}

/// Returns the value of a pair, if it has this name.
#[inline]
fn cookie<'a>(name: &str, pair: &'a [u8]) -> Option<&'a [u8]> {
    let rest = pair.trim_ascii_start();
    // Most other cookies differ in the first byte, which saves a call.
    (rest.first() == name.as_bytes().first()).then_some(())?;
    let rest = rest.strip_prefix(name.as_bytes())?;
    match rest.trim_ascii_start().strip_prefix(b"=")?.trim_ascii() {
        [b'"', value @ .., b'"'] | value => Some(value),
    }
}

/// Returns the values of all parameters with a name. They are not decoded.
pub(crate) fn parameters<'a>(uri: &'a Uri, name: &str) -> impl Iterator<Item = &'a [u8]> {
    let pairs = uri.query().into_iter().flat_map(|query| query.split('&'));
    pairs.filter_map(move |pair| parameter(name, pair))
}

/// Returns the value of a pair in a query, if it has this name in any encoding.
pub(crate) fn parameter<'a>(name: &str, pair: &'a str) -> Option<&'a [u8]> {
    let (found, value) = pair.split_once('=').unwrap_or((pair, ""));
    percent_decode_str(found)
        .eq(name.bytes())
        .then_some(value.as_bytes())
}

/// Returns true if the names of two headers differ at most in `-` and `_`.
pub(crate) fn is_alike(one: &str, other: &str) -> bool {
    let dash = |byte| if byte == b'_' { b'-' } else { byte };
    one.len() == other.len() && one.bytes().map(dash).eq(other.bytes().map(dash))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_is_found_by_its_whole_name() {
        for (lines, expected) in [
            (&["id=a"][..], Some("a")),
            (&["x=1; id=a=b; id=c"], Some("a=b")),
            (&["x=1", "y=2;id = \"a\" "], Some("a")),
            (&["id=\""], Some("\"")),
            (&["ids=a; sid=b; ID=c; x=id=d; id"], None),
            (&[], None),
        ] {
            let headers = lines.iter().map(|line| (COOKIE, line.parse().unwrap()));
            let headers = HeaderMap::from_iter(headers);
            let expected = expected.map(str::as_bytes);
            assert_eq!(cookies(&headers, "id").next(), expected, "{lines:?}");
            assert_eq!(first_cookie(&headers, "id"), expected, "{lines:?}");
        }
    }
}
