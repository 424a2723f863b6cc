//! The text of a list, however it was saved.
//!
//! Addresses are ASCII, so a letter that cannot be decoded is in a comment or makes its line invalid anyway. It
//! becomes a question mark. The file may be large, so it is converted in place.

use crate::text::{BYTE_ORDER_MARK, utf16_unit};

/// Decodes UTF-8, UTF-16, or an encoding with one byte for each letter. Unicode blanks and byte order marks
/// become ordinary blanks.
pub(super) fn text(mut bytes: Vec<u8>) -> String {
    if let Some(unit) = utf16_unit(&bytes) {
        narrow(&mut bytes, unit);
    } else if !bytes.is_ascii() {
        repair(&mut bytes);
    }
    // A text without newlines uses carriage returns to end its lines.
    if !bytes.contains(&b'\n') {
        let returns = bytes.iter_mut().filter(|byte| **byte == b'\r');
        returns.for_each(|byte| *byte = b'\n');
    }
    String::from_utf8(bytes).expect("only whole letters are left")
}

/// Converts UTF-16 to ASCII.
fn narrow(bytes: &mut Vec<u8>, unit: fn([u8; 2]) -> u16) {
    let letters = bytes.len() / 2;
    for index in 0..letters {
        let unit = unit([bytes[2 * index], bytes[2 * index + 1]]);
        bytes[index] = char::from_u32(unit.into()).map_or(b'?', ascii);
    }
    bytes.truncate(letters);
    bytes.shrink_to_fit();
}

/// Replaces Unicode blanks, and reads bytes that are not UTF-8 as Latin-1.
fn repair(mut rest: &mut [u8]) {
    while let Some(start) = rest.iter().position(|byte| !byte.is_ascii()) {
        rest = &mut rest[start..];
        let longest = &rest[..rest.len().min(char::MAX.len_utf8())];
        let chunk = longest.utf8_chunks().next();
        let letter = chunk.and_then(|chunk| chunk.valid().chars().next());
        let length = letter.map_or(1, char::len_utf8);
        match letter {
            Some(letter) if is_blank(letter) => rest[..length].fill(b' '),
            Some(_) => {}
            None => rest[0] = ascii(rest[0].into()),
        }
        rest = &mut rest[length..];
    }
}

fn ascii(letter: char) -> u8 {
    match letter {
        _ if letter.is_ascii() => letter as u8,
        _ if is_blank(letter) => b' ',
        _ => b'?',
    }
}

fn is_blank(letter: char) -> bool {
    letter.is_whitespace() || letter == BYTE_ORDER_MARK
}
