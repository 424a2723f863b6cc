//! Records as JSON, one on each line: the form of API keys and overrides in files, and on their way to gates.

use std::{format, string::String, vec::Vec};

use serde::{
    Serialize,
    de::{DeserializeOwned, Error as _},
};

/// Parses records. A record may also have several lines.
///
/// # Errors
///
/// The first problem, with its line.
pub fn parse<T: DeserializeOwned>(text: &str) -> serde_json::Result<Vec<T>> {
    let mut records = serde_json::Deserializer::from_str(text).into_iter();
    let all: serde_json::Result<_> = records.by_ref().collect();
    all.map_err(|error| match error.line() {
        // The checks of a whole record have no position.
        0 => {
            let line = text[..records.byte_offset()].matches('\n').count() + 1;
            serde_json::Error::custom(format!("{error} at line {line}"))
        }
        _ => error,
    })
}

/// Formats records.
///
/// # Panics
///
/// If a record has no form in JSON.
pub fn format<'r, T: Serialize + 'r>(records: impl IntoIterator<Item = &'r T>) -> String {
    let mut text = Vec::new();
    for record in records {
        serde_json::to_writer(&mut text, record).expect("a record of numbers and text is JSON");
        text.push(b'\n');
    }
    String::from_utf8(text).expect("JSON is UTF-8")
}
