//! Records as JSON, one on each line: the form of API keys and overrides in files, and on their way to gates.

use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use weir_model::requests::ApiKey;

/// The content of a line.
pub trait Record: Serialize + Sized {
    /// Reads a record that a person may have typed.
    ///
    /// # Errors
    ///
    /// Its first problem.
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error>;
}

impl Record for ApiKey {
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::deserialize(deserializer)
    }
}

#[derive(Deserialize)]
#[serde(transparent)]
struct Line<T: Record>(#[serde(deserialize_with = "T::read")] T);

/// Parses records. A record may also have several lines.
///
/// # Errors
///
/// The first problem, with its line.
pub fn parse<T: Record>(text: &str) -> serde_json::Result<Vec<T>> {
    let mut records = serde_json::Deserializer::from_str(text).into_iter();
    let all: serde_json::Result<_> = records
        .by_ref()
        .map(|line| line.map(|Line(record)| record))
        .collect();
    all.map_err(|error| match error.line() {
        // The checks of a whole record have no position.
        0 => {
            let line = text[..records.byte_offset()].matches('\n').count() + 1;
            serde_json::Error::custom(format!("{error} at line {line}"))
        }
        line if text
            .lines()
            .nth(line - 1)
            .is_some_and(|line| line.trim_start().starts_with(['#', '/'])) =>
        {
            serde_json::Error::custom(format!(
                "JSON has no comments; remove the one at line {line}"
            ))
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
