//! The spellings of a cookie's value.

use alloc::{borrow::Cow, vec::Vec};

/// Maximum number of times that a value is decoded. Escapes that remain after that are part of the value.
const MAX_DECODINGS: usize = 4;

/// Returns a value as services read it: without percent-encoding, and without the escapes of Python's servers, such as
/// `\141` and `\a` for `a`.
#[must_use]
pub fn decoded(value: &[u8]) -> Vec<u8> {
    replaced(&replaced(value, backslash_escape), percent_escape)
}

/// Returns the form that a value shares with its decoded value. Some frameworks give an application the one, and some
/// the other.
#[inline]
#[must_use]
pub fn canonical(value: &[u8]) -> Cow<'_, [u8]> {
    #[cold]
    fn decoded_fully(value: &[u8]) -> Vec<u8> {
        let mut value = decoded(value);
        for _ in 1..MAX_DECODINGS {
            if !may_have_escapes(&value) {
                break;
            }
            value = decoded(&value);
        }
        value
    }
    match may_have_escapes(value) {
        true => decoded_fully(value).into(),
        false => value.into(),
    }
}

#[inline]
fn may_have_escapes(value: &[u8]) -> bool {
    // A loop without branches is faster, and most values are read to their end anyway.
    value.iter().fold(false, |found, &byte| {
        found | (byte == b'%') | (byte == b'\\')
    })
}

/// Replaces all escapes. `escape` returns the meaning and the length of the one at the start of its argument.
fn replaced(mut rest: &[u8], escape: impl Fn(&[u8]) -> Option<(u8, usize)>) -> Vec<u8> {
    let mut value = Vec::with_capacity(rest.len());
    while let Some(&first) = rest.first() {
        let (byte, length) = escape(rest).unwrap_or((first, 1));
        value.push(byte);
        rest = &rest[length..];
    }
    value
}

const fn backslash_escape(text: &[u8]) -> Option<(u8, usize)> {
    match *text {
        [
            b'\\',
            high @ b'0'..=b'3',
            middle @ b'0'..=b'7',
            low @ b'0'..=b'7',
            ..,
        ] => Some(((high & 7) << 6 | (middle & 7) << 3 | low & 7, 4)),
        [b'\\', byte, ..] => Some((byte, 2)),
        _ => None,
    }
}

fn percent_escape(text: &[u8]) -> Option<(u8, usize)> {
    let [b'%', high, low, ..] = *text else {
        return None;
    };
    let digit = |byte| char::from(byte).to_digit(16);
    Some(((digit(high)? << 4 | digit(low)?) as u8, 3))
}
