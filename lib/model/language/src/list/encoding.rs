//! The text of a list, however it was saved.
//!
//! Addresses are ASCII. So a byte that cannot be decoded, as in Latin-1, is in a comment or is a no-break space.

use crate::text::{BYTE_ORDER_MARK, lossy_text, with_newlines};

/// Decodes a list. Unicode blanks, byte order marks and bytes that are no text become ordinary blanks.
pub(super) fn text(bytes: Vec<u8>) -> String {
    let is_odd = |letter: char| {
        let is_lost = matches!(letter, BYTE_ORDER_MARK | char::REPLACEMENT_CHARACTER);
        is_lost || !letter.is_ascii() && letter.is_whitespace()
    };
    let mut text = lossy_text(bytes).0;
    if !text.is_ascii() && text.contains(is_odd) {
        text = text.replace(is_odd, " ");
    }
    with_newlines(text)
}
