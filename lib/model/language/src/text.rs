//! Decoding of files as saved by the editors of all systems.

use std::string::FromUtf8Error;

use thiserror::Error;
use toml_parser::Source;

pub(super) const BYTE_ORDER_MARK: char = '\u{feff}';

/// The position of a byte that is not valid text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("byte {byte} of this line is not UTF-8; save the file as UTF-8")]
pub struct NoText {
    /// The line, starting at 1.
    pub line: usize,
    /// The byte in its line, starting at 1.
    pub byte: usize,
}

/// Decodes the text of a TOML file: UTF-8, or UTF-16 as written by PowerShell and Notepad. Unicode
/// blanks become ordinary ones, except in strings and comments.
///
/// # Errors
///
/// Returns the position of the first invalid byte.
pub fn decoded(bytes: Vec<u8>) -> Result<String, NoText> {
    let text = match utf16_unit(&bytes) {
        Some(unit) => utf16(&bytes, unit),
        None => String::from_utf8(bytes).map_err(|error| place(&error))?,
    };
    let text = match text.strip_prefix(BYTE_ORDER_MARK) {
        Some(text) => text.into(),
        None => text,
    };
    // A text without newlines uses carriage returns to end its lines.
    let text = if text.contains('\n') {
        text
    } else {
        text.replace('\r', "\n")
    };
    Ok(with_ordinary_blanks(text))
}

/// Returns the function that reads a code unit, if the text is UTF-16. Without a byte order mark, its first letter
/// has a zero byte beside it.
pub(super) fn utf16_unit(bytes: &[u8]) -> Option<fn([u8; 2]) -> u16> {
    match bytes {
        [0xff, 0xfe, ..] | [1..=u8::MAX, 0, ..] => Some(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=u8::MAX, ..] => Some(u16::from_be_bytes),
        _ => None,
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let units = bytes.as_chunks().0.iter().copied().map(unit);
    let letters = char::decode_utf16(units);
    letters
        .map(|letter| letter.unwrap_or(char::REPLACEMENT_CHARACTER))
        .collect()
}

fn place(error: &FromUtf8Error) -> NoText {
    let good = &error.as_bytes()[..error.utf8_error().valid_up_to()];
    let begin = good.iter().rposition(|byte| *byte == b'\n');
    NoText {
        line: 1 + good.iter().filter(|byte| **byte == b'\n').count(),
        byte: good.len() - begin.map_or(0, |begin| begin + 1) + 1,
    }
}

fn is_odd_blank(letter: char) -> bool {
    !letter.is_ascii() && letter.is_whitespace()
}

fn with_ordinary_blanks(text: String) -> String {
    if !text.contains(is_odd_blank) {
        return text;
    }
    let mut plain = String::with_capacity(text.len());
    let mut rest = text.as_str();
    let is_of_interest = |letter| matches!(letter, '"' | '\'' | '#') || is_odd_blank(letter);
    while let Some(at) = rest.find(is_of_interest) {
        plain.push_str(&rest[..at]);
        rest = &rest[at..];
        if let Some(behind) = rest.strip_prefix(is_odd_blank) {
            plain.push(' ');
            rest = behind;
        } else {
            // A string or a comment is a single token.
            let token = Source::new(rest).lex().next();
            let (written, behind) = rest.split_at(token.map_or(1, |token| token.span().end()));
            plain.push_str(written);
            rest = behind;
        }
    }
    plain + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "version = 1 # für alle\n";

    #[test]
    fn all_common_encodings_are_decoded() {
        let utf16 =
            |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
        let marked = format!("\u{feff}{TEXT}");
        for bytes in [
            TEXT.into(),
            marked.clone().into(),
            utf16(TEXT, u16::to_le_bytes),
            utf16(TEXT, u16::to_be_bytes),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            TEXT.replace('\n', "\r").into(),
        ] {
            assert_eq!(decoded(bytes).as_deref(), Ok(TEXT));
        }
    }

    #[test]
    fn only_blanks_between_words_are_changed() {
        let odd = "a\u{a0}=\u{2003}\"b\u{a0}c\" #\u{a0}d\n";
        assert_eq!(
            decoded(odd.into()).as_deref(),
            Ok("a = \"b\u{a0}c\" #\u{a0}d\n")
        );
    }

    #[test]
    fn the_first_invalid_byte_is_reported() {
        for (bytes, line, byte) in [
            (&b"\xff"[..], 1, 1),
            (b"version\nname \x80", 2, 6),
            (b"\n\n\xc3", 3, 1),
        ] {
            assert_eq!(decoded(bytes.to_vec()), Err(NoText { line, byte }));
        }
    }
}
