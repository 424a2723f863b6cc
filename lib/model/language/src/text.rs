//! Decoding of files as saved by the editors of all systems.

use encoding_rs::UTF_8;
use thiserror::Error;
use toml_parser::Source;

pub(super) const BYTE_ORDER_MARK: char = '\u{feff}';

/// The reason why a file is no text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum NoText {
    /// A byte is not valid UTF-8.
    #[error("byte {byte} of this line is not UTF-8; save the file as UTF-8")]
    Invalid {
        /// The line, starting at 1.
        line: usize,
        /// The byte in its line, starting at 1.
        byte: usize,
    },
    /// One of the first two bytes is zero.
    #[error("the file has zero bytes, like UTF-16 without a byte order mark; save it as UTF-8")]
    Unmarked,
}

impl NoText {
    /// Returns the line of the fault, starting at 1.
    #[must_use]
    pub const fn line(self) -> usize {
        match self {
            Self::Invalid { line, .. } => line,
            Self::Unmarked => 1,
        }
    }
}

/// Decodes a file by its byte order mark, which it removes: UTF-16 as PowerShell and Notepad write it, or else UTF-8.
///
/// # Errors
///
/// If it has another encoding.
pub fn text_of(bytes: Vec<u8>) -> Result<String, NoText> {
    let (text, encoding, has_lost_bytes) = UTF_8.decode(&bytes);
    check_mark(&text)?;
    if !has_lost_bytes || encoding != UTF_8 {
        return Ok(text.into_owned());
    }
    let before = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    Err(NoText::Invalid {
        line: before.split('\n').count(),
        byte: before.rsplit('\n').next().unwrap_or_default().len() + 1,
    })
}

/// Like [`text_of`], for a TOML file. Unicode blanks become ordinary ones, except in strings and comments.
///
/// # Errors
///
/// If it has another encoding.
pub fn decoded(bytes: Vec<u8>) -> Result<String, NoText> {
    text_of(bytes).map(as_toml)
}

/// Like [`text_of`], with replacement characters for invalid bytes.
pub(super) fn lossy_text(bytes: &[u8]) -> String {
    UTF_8.decode(bytes).0.into_owned()
}

/// Refuses UTF-16 without a byte order mark, which is valid UTF-8 as far as it has only ASCII.
pub(super) fn check_mark(text: &str) -> Result<(), NoText> {
    match text.chars().take(2).any(|letter| letter == '\0') {
        true => Err(NoText::Unmarked),
        false => Ok(()),
    }
}

/// Gives a text without newlines one for each carriage return.
pub(super) fn with_newlines(text: String) -> String {
    match text.contains('\n') || !text.contains('\r') {
        true => text,
        false => text.replace('\r', "\n"),
    }
}

pub(super) fn as_toml(text: String) -> String {
    with_ordinary_blanks(with_newlines(text))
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
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            TEXT.replace('\n', "\r").into(),
        ] {
            assert_eq!(decoded(bytes).as_deref(), Ok(TEXT));
        }
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(decoded(utf16(TEXT, unit)), Err(NoText::Unmarked));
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
            (b"\xef\xbf\xbd\n\xc3", 2, 1),
        ] {
            assert_eq!(decoded(bytes.to_vec()), Err(NoText::Invalid { line, byte }));
        }
    }
}
