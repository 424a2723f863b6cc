//! Names in messages and on pages.

use alloc::{format, string::String, vec::Vec};

use unicode_properties::{GeneralCategoryGroup as Group, UnicodeGeneralCategory as _};

/// Maximum number of names in a list.
const MAX_LISTED_NAMES: usize = 8;

/// Joins the first names, and counts the others; `None` if there are none.
#[must_use]
pub fn join_names(names: impl IntoIterator<Item = impl Into<String>>) -> Option<String> {
    let mut names = names.into_iter();
    let first: Vec<String> = names
        .by_ref()
        .take(MAX_LISTED_NAMES)
        .map(Into::into)
        .collect();
    match names.count() {
        0 => (!first.is_empty()).then(|| first.join(", ")),
        more => Some(format!("{} and {more} more", first.join(", "))),
    }
}

/// Returns true for a character that controls a terminal, breaks a line, changes the direction of text, or is invisible.
#[must_use]
pub fn is_deceptive(letter: char) -> bool {
    if letter.is_ascii() {
        return letter.is_control();
    }
    matches!(
        letter.general_category_group(),
        Group::Other | Group::Separator
    )
}

/// Returns a text from elsewhere with an escape for each [deceptive](is_deceptive) character.
#[must_use]
pub fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for letter in text.chars() {
        match is_deceptive(letter) {
            true => shown.extend(letter.escape_debug()),
            false => shown.push(letter),
        }
    }
    shown
}

/// Returns the same JSON value, with escapes for the characters that would mislead a reader at a terminal.
#[must_use]
pub fn printable_json(line: &str) -> String {
    if line.is_ascii() {
        return line.into();
    }
    let mut shown = String::with_capacity(line.len());
    for letter in line.chars() {
        match is_deceptive(letter) {
            true => shown.extend(
                letter
                    .encode_utf16(&mut [0; 2])
                    .iter()
                    .map(|unit| format!("\\u{unit:04x}")),
            ),
            false => shown.push(letter),
        }
    }
    shown
}

/// Returns at most `most` characters of a text, followed by an ellipsis if it has more.
#[must_use]
pub fn clipped(text: &str, most: usize) -> String {
    match text.char_indices().nth(most) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_and_direction_characters_are_escaped_and_scripts_stay() {
        for letter in
            "\0\n\x1b\u{9b}\u{61c}\u{200b}\u{200e}\u{200f}\u{2028}\u{202a}\u{202e}\u{2066}\u{2069}"
                .chars()
        {
            let shown = printable(&format!("a{letter}b"));
            assert!(
                shown.bytes().all(|byte| byte.is_ascii_graphic()),
                "{letter:?}"
            );
            assert_eq!(printable(&shown), shown);
        }
        let names = "O'Neil \"\\ Mu\u{308}ller हिन्दी 東京 שלום";
        assert_eq!(printable(names), names);
    }
}
