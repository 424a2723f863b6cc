//! Lists in JSON: a document with prefixes in its arrays, or a record with a prefix on each line.
//!
//! The values are visited as they are parsed, so only the prefixes take memory.

use std::fmt;

use serde::{
    Deserialize,
    de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor},
};
use weir_model::prefix::Prefix;

use super::{MAX_LIST_PREFIXES, columns, error_at, too_long};
use crate::problem::{Diagnostic, Problem};

/// Returns true if the text begins like JSON, and not with an IPv6 address in brackets.
pub(super) fn begins(text: &str) -> bool {
    let text = text.trim_ascii_start();
    text.starts_with('{') || text.starts_with('[') && columns::prefix(first_word(text)).is_err()
}

fn first_word(text: &str) -> &str {
    columns::word(text.lines().next().unwrap_or(text)).0
}

/// Returns the prefixes of a document, or of all records.
pub(super) fn read(text: &str) -> Result<Vec<Prefix>, Problem> {
    let end = text.trim_ascii_end().len();
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<Found>();
    let mut prefixes = Vec::new();
    let mut is_first = true;
    while let Some(found) = values.next() {
        let found = found.map_err(|error| error_at(error.line(), malformed(&error)))?;
        let offset = values.byte_offset();
        let added = if is_first && offset == end {
            found.add_as_document(&mut prefixes)
        } else {
            found.add_as_record(&mut prefixes)
        };
        added.map_err(|diagnostic| error_at(text[..offset].lines().count(), diagnostic))?;
        is_first = false;
    }
    if prefixes.is_empty() {
        let diagnostic = Diagnostic::new("the file is JSON without a list of prefixes")
            .suggest("check the download: it may be the server's error message");
        return Err(error_at(1, diagnostic));
    }
    Ok(prefixes)
}

fn malformed(error: &serde_json::Error) -> Diagnostic {
    if error.is_eof() {
        Diagnostic::new("the file ends in the middle of its JSON").suggest("download it again")
    } else if error.is_data() {
        Diagnostic::new(error.to_string())
    } else {
        Diagnostic::new(format!("the file is not valid JSON: {error}"))
            .suggest("check the download")
    }
}

/// The prefixes in one value at the top of the file.
#[derive(Default)]
struct Found {
    /// Those within arrays.
    listed: Vec<Prefix>,
    /// The first one outside of arrays, and whether it was written with a length.
    field: Option<(Prefix, bool)>,
    /// True if there are more outside of arrays.
    has_more_fields: bool,
}

impl Found {
    /// Adds the prefixes of a file's only value. Without any in arrays, it may be a list of one record. But an
    /// address without a length is not accepted then, since error messages name the client's address.
    fn add_as_document(self, prefixes: &mut Vec<Prefix>) -> Result<(), Diagnostic> {
        match self.field {
            Some((_, true)) if self.listed.is_empty() => return self.add_as_record(prefixes),
            _ => *prefixes = self.listed,
        }
        Ok(())
    }

    /// Adds the prefix of one of several values. One without any is metadata, or a whole document.
    fn add_as_record(self, prefixes: &mut Vec<Prefix>) -> Result<(), Diagnostic> {
        if self.has_more_fields {
            return Err(Diagnostic::new("this record has several addresses")
                .suggest("select the field that you mean, for example with `jq -r .FIELD`"));
        }
        match self.field {
            Some((prefix, _)) => prefixes.push(prefix),
            None => prefixes.extend(self.listed),
        }
        if prefixes.len() > MAX_LIST_PREFIXES {
            return Err(too_long());
        }
        Ok(())
    }
}

impl<'de> Deserialize<'de> for Found {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut found = Self::default();
        deserializer.deserialize_any(Search {
            found: &mut found,
            is_in_array: false,
        })?;
        Ok(found)
    }
}

/// A key of an object.
#[derive(Deserialize)]
#[serde(field_identifier, rename_all = "lowercase")]
enum Key {
    /// Addresses in a server's error message are not entries.
    #[serde(alias = "error")]
    Errors,
    #[serde(other)]
    Other,
}

/// The search for prefixes in a value. The parser bounds its depth.
struct Search<'f> {
    found: &'f mut Found,
    is_in_array: bool,
}

impl Search<'_> {
    fn inner(&mut self, is_array: bool) -> Search<'_> {
        Search {
            found: self.found,
            is_in_array: self.is_in_array || is_array,
        }
    }
}

/// Parses a string that is meant as a prefix. Returns `None` for any other. Outside of arrays, four numbers
/// with dots may be a version.
fn prefix(text: &str, is_in_array: bool) -> Result<Option<Prefix>, Diagnostic> {
    let is_of_prefix = |byte: u8| byte.is_ascii_hexdigit() || matches!(byte, b'.' | b':' | b'/');
    if !text.bytes().all(is_of_prefix) {
        return Ok(None);
    }
    let is_meant = || text.contains('/') || (is_in_array && text.split('.').count() == 4);
    match text.parse() {
        Ok(prefix) => Ok(Some(prefix)),
        Err(_) if is_meant() && columns::begins_like_address(text) => {
            columns::prefix(text).map(Some)
        }
        Err(_) => Ok(None),
    }
}

impl<'de> DeserializeSeed<'de> for Search<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Search<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any value")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        let Some(prefix) = prefix(text, self.is_in_array).map_err(E::custom)? else {
            return Ok(());
        };
        if self.found.listed.len() == MAX_LIST_PREFIXES && self.is_in_array {
            return Err(E::custom(too_long().message));
        }
        match self.found.field {
            _ if self.is_in_array => self.found.listed.push(prefix),
            None => self.found.field = Some((prefix, text.contains('/'))),
            Some((first, _)) => self.found.has_more_fields |= first != prefix,
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut array: A) -> Result<(), A::Error> {
        while array.next_element_seed(self.inner(true))?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut object: A) -> Result<(), A::Error> {
        while let Some(key) = object.next_key()? {
            match key {
                Key::Errors => object.next_value().map(|IgnoredAny| ())?,
                Key::Other => object.next_value_seed(self.inner(false))?,
            }
        }
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }
}
