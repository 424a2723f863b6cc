//! The text of a list, however it was saved.
//!
//! Addresses are ASCII, so a byte that cannot be decoded, as in Latin-1, is in a comment or makes its line invalid.

use encoding_rs::{Encoding, UTF_8};

use crate::text::{BYTE_ORDER_MARK, lossy_text, with_newlines};

/// The no-break space of Latin-1.
const NO_BREAK_SPACE: u8 = 0xa0;

/// Decodes a list. Unicode blanks and byte order marks become ordinary blanks, and invalid bytes question marks.
pub(super) fn text(mut bytes: Vec<u8>) -> String {
    if Encoding::for_bom(&bytes).is_some_and(|(encoding, _)| encoding != UTF_8) {
        bytes = lossy_text(&bytes).into_bytes();
    }
    repair(&mut bytes);
    with_newlines(String::from_utf8(bytes).expect("only whole letters are left"))
}

/// Works in place, since a list may be too large for a copy.
fn repair(mut rest: &mut [u8]) {
    while let Some(start) = rest.iter().position(|byte| !byte.is_ascii()) {
        rest = &mut rest[start..];
        let longest = &rest[..rest.len().min(char::MAX.len_utf8())];
        let chunk = longest.utf8_chunks().next();
        let letter = chunk.and_then(|chunk| chunk.valid().chars().next());
        let length = letter.map_or(1, char::len_utf8);
        match letter {
            Some(letter) if letter.is_whitespace() || letter == BYTE_ORDER_MARK => {
                rest[..length].fill(b' ');
            }
            Some(_) => {}
            None if rest[0] == NO_BREAK_SPACE => rest[0] = b' ',
            None => rest[0] = b'?',
        }
        rest = &mut rest[length..];
    }
}
