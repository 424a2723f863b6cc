//! The hashes of values as logs and views show them, which differ from those in the keys of counters.

use weir_counting::Counting;
use weir_model::requests::{Per, RequestLimit};

/// The number of digits after [`Per::HASH_LABEL`].
const DIGITS: usize = 16;

/// Returns the text of a fingerprint.
pub(crate) fn hash_text(fingerprint: u64) -> String {
    format!("{}{fingerprint:0DIGITS$x}", Per::HASH_LABEL)
}

/// Returns a part of a key as people see it.
pub(crate) fn shown_part(counting: &Counting, part: &str) -> String {
    parse(part).map_or_else(
        || part.to_owned(),
        |fingerprint| hash_text(counting.mask(fingerprint)),
    )
}

/// Returns a key of a limit as people see it.
pub(crate) fn shown_key(counting: &Counting, limit: &RequestLimit, key: String) -> String {
    if !limit.per.iter().any(Per::is_hashed) {
        return key;
    }
    Vec::from_iter(key.split(',').map(|part| shown_part(counting, part))).join(",")
}

/// Reverses [`shown_part`] for a hash; `None` for any other text.
pub(crate) fn counted_hash(counting: &Counting, shown: &str) -> Option<String> {
    Some(hash_text(counting.unmask(parse(shown)?)))
}

fn parse(text: &str) -> Option<u64> {
    let digits = text.strip_prefix(Per::HASH_LABEL)?;
    u64::from_str_radix(digits, 16)
        .ok()
        .filter(|_| digits.len() == DIGITS)
}
