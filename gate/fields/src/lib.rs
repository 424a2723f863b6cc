//! The named parts of a request: headers, cookies, and the parameters of its query.
#![forbid(unsafe_code)]

pub mod text;

use std::borrow::Cow;

use http::{
    HeaderMap, HeaderName, Uri,
    header::{CONTENT_LENGTH, COOKIE},
};
use percent_encoding::{percent_decode, percent_decode_str};

/// The headers and the parameter with which Laravel, Rails, Symfony, WordPress and others let a client name another
/// method.
const OVERRIDING_HEADERS: [&str; 3] = [
    "x-http-method-override",
    "x-http-method",
    "x-method-override",
];
const OVERRIDING_PARAMETER: &str = "_method";
/// The methods that this parameter can name: those of HTTP and WebDAV, and the further ones of Rack and Symfony.
const KNOWN_METHODS: &str = "COPY DELETE GET HEAD LINK LOCK MKCOL MOVE OPTIONS PATCH POST PROPFIND PROPPATCH PURGE PUT \
    QUERY REPORT SEARCH UNLINK UNLOCK";

/// Returns the declared length of a body, in bytes.
pub fn content_length(headers: &HeaderMap) -> Option<u64> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// Returns the values of all cookies with a name, without quotation marks around them.
pub fn cookies<'a>(headers: &'a HeaderMap, name: &str) -> impl Iterator<Item = &'a [u8]> {
    let lines = headers.get_all(COOKIE).into_iter();
    let pairs = lines.flat_map(|line| cookie_pairs(line.as_bytes()));
    pairs.filter_map(move |pair| cookie(name, pair))
}

/// Returns the first of those values, with less work.
pub fn first_cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a [u8]> {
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
    rest.trim_ascii_start().strip_prefix(b"=").map(unquoted)
}

const fn unquoted(value: &[u8]) -> &[u8] {
    match value.trim_ascii() {
        [b'"', value @ .., b'"'] | value => value,
    }
}

/// Returns the values of all parameters with a name. They are not decoded.
pub fn parameters<'a>(uri: &'a Uri, name: &str) -> impl Iterator<Item = &'a [u8]> {
    let pairs = uri.query().into_iter().flat_map(|query| query.split('&'));
    pairs.filter_map(move |pair| parameter(name, pair))
}

/// Returns the value of a pair in a query, if it has this name in any encoding.
pub fn parameter<'a>(name: &str, pair: &'a str) -> Option<&'a [u8]> {
    let (found, value) = pair.split_once('=').unwrap_or((pair, ""));
    percent_decode_str(found)
        .eq(name.bytes())
        .then_some(value.as_bytes())
}

/// Returns the values of all cookies that some service finds under a name.
pub fn cookies_read_as<'a>(headers: &'a HeaderMap, name: &str) -> impl Iterator<Item = &'a [u8]> {
    let lines = headers.get_all(COOKIE).into_iter();
    let pairs = lines.flat_map(|line| cookie_pairs(line.as_bytes()));
    pairs.filter_map(move |pair| {
        let (sent, value) = pair.split_at(memchr::memchr(b'=', pair)?);
        is_read_as(sent.trim_ascii(), name, u8::eq).then(|| unquoted(&value[1..]))
    })
}

/// Returns the values of all parameters that some service finds under a name. They are not decoded.
///
/// ASP.NET ignores the case of a name, and Rack 2 also ends a parameter at `;`.
pub fn parameters_read_as<'a>(uri: &'a Uri, name: &str) -> impl Iterator<Item = &'a [u8]> {
    let pairs = uri
        .query()
        .into_iter()
        .flat_map(|query| query.split(['&', ';']));
    pairs.filter_map(move |pair| {
        let (sent, value) = pair.split_once('=').unwrap_or((pair, ""));
        is_read_as(sent.as_bytes(), name, u8::eq_ignore_ascii_case).then_some(value.as_bytes())
    })
}

/// Returns true if some service finds a parameter with this name in the body of a form.
pub fn has_parameter(form: &[u8], name: &str) -> bool {
    let pairs = form.split(|byte| matches!(byte, b'&' | b';'));
    let mut names = pairs.filter_map(|pair| Some(&pair[..memchr::memchr(b'=', pair)?]));
    names.any(|sent| is_read_as(sent, name, u8::eq_ignore_ascii_case))
}

/// Returns true if some service reads the name of a cookie or a parameter as `name`.
///
/// PHP drops leading blanks, reads `.`, `[` and a blank as `_`, ends the name at a zero, and takes `name[]` for `name`.
fn is_read_as(sent: &[u8], name: &str, is_equal: impl Fn(&u8, &u8) -> bool) -> bool {
    let fold = |byte| {
        if matches!(byte, b'.' | b'[' | b' ' | b'+') {
            b'_'
        } else {
            byte
        }
    };
    let is_name = |sent: &[u8]| {
        sent.split_at_checked(name.len())
            .is_some_and(|(stem, rest)| {
                matches!(rest, [] | [b'[' | 0, ..])
                    && stem
                        .iter()
                        .zip(name.bytes())
                        .all(|(&sent, own)| is_equal(&fold(sent), &fold(own)))
            })
    };
    let decoded = Cow::from(percent_decode(sent));
    let blanks = decoded
        .iter()
        .take_while(|byte| matches!(byte, b' ' | b'+'))
        .count();
    is_name(sent) || is_name(&decoded[blanks..])
}

/// Returns the methods that a request asks its service to take in place of its own, in upper case.
pub fn overriding_methods(headers: &HeaderMap, uri: &Uri) -> Vec<String> {
    let overrides = |name: &HeaderName| {
        let name = name.as_str();
        OVERRIDING_HEADERS.iter().any(|known| is_alike(known, name))
    };
    if uri.query().is_none() && !headers.keys().any(overrides) {
        return Vec::new();
    }
    let lines = headers.iter().filter(|(name, _)| overrides(name));
    let values = lines.flat_map(|(_, line)| line.as_bytes().split(|&byte| byte == b','));
    let parse = |value| {
        let method = percent_decode(value).decode_utf8_lossy();
        method
            .trim_matches(|letter: char| !letter.is_alphanumeric())
            .to_uppercase()
    };
    let of_headers = values.map(parse).filter(|method| !method.is_empty());
    // Applications also use this name for their own purposes.
    let of_query = parameters_read_as(uri, OVERRIDING_PARAMETER).map(parse);
    let of_query = of_query.filter(|method| KNOWN_METHODS.split(' ').any(|known| known == method));
    let mut methods = Vec::from_iter(of_headers.chain(of_query));
    methods.sort_unstable();
    methods.dedup();
    methods
}

/// Returns true if the names of two headers differ at most in characters other than letters and digits. CGI turns `-`
/// into `_`, PHP does so with `.` too, and other servers with all of them.
#[inline]
pub fn is_alike(one: &str, other: &str) -> bool {
    one.len() == other.len() && one.bytes().map(dashed).eq(other.bytes().map(dashed))
}

/// Returns the usual spelling of a header's name, which has only letters, digits and `-`; `None` if it has that already.
#[inline]
pub fn with_dashes(name: &str) -> Option<HeaderName> {
    #[cold]
    fn respell(name: &str) -> Option<HeaderName> {
        HeaderName::from_bytes(&Vec::from_iter(name.bytes().map(dashed))).ok()
    }
    // A loop without branches is faster, and nearly all names are read to their end anyway.
    let changes = name
        .bytes()
        .fold(0, |bits, byte| bits | (dashed(byte) ^ byte));
    (changes != 0).then(|| respell(name))?
}

/// Returns a letter or a digit as it is, and `-` for any other byte. A table takes fewer instructions than comparisons.
#[inline]
pub fn dashed(byte: u8) -> u8 {
    static TABLE: [u8; 256] = {
        let mut table = [b'-'; 256];
        let mut byte = 0_u8;
        while byte.is_ascii() {
            if byte.is_ascii_alphanumeric() {
                table[byte as usize] = byte;
            }
            byte += 1;
        }
        table
    };
    TABLE[usize::from(byte)]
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
