//! The fields that limits read in a body of JSON.
//!
//! A service must find the value that the gate has counted. So a body is refused if parsers could disagree about a
//! field: they take the first or the last of a repeated name, and Go's ignores letter case.

use std::{borrow::Cow, collections::BTreeMap, fmt};

use http::{HeaderMap, header::CONTENT_TYPE};
use serde::{
    Deserialize,
    de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor},
};
use weir_fields::has_parameter;
use weir_model::requests::RequestLimit;

use crate::cost::is_compressed;

/// Maximum depth of objects and lists. A deeper body is refused.
const MAX_DEPTH: usize = 512;
/// The character sets in which JSON has the same structure as in UTF-8.
const CHARACTER_SETS: [&str; 6] = ["utf-8", "utf8", "us-ascii", "ascii", "iso-8859-1", "latin1"];

/// The reason why a field has no certain value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    #[error("the gate has not read the body")]
    Unread,
    #[error("the body is compressed")]
    Compressed,
    #[error(
        "Content-Type names a form or a character set in which a service may read the body differently"
    )]
    MediaType,
    #[error("the body is not one JSON object")]
    NoObject,
    #[error("the body is nested more than {MAX_DEPTH} levels deep")]
    TooDeep,
    #[error("the body has it twice")]
    Repeated,
    #[error("the body has it in another letter case")]
    OtherCase,
    #[error("its value is not a string")]
    NoString,
}

type Fields = BTreeMap<String, Result<String, Fault>>;

/// The wanted fields that a body has.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct BodyFields(Result<Fields, Fault>);

impl BodyFields {
    pub(crate) const UNREAD: Self = Self(Err(Fault::Unread));

    /// Finds the fields with these names. An empty body has none.
    pub(crate) fn parse(body: &[u8], headers: &HeaderMap, names: &[&str]) -> Self {
        if body.is_empty() {
            return Self(Ok(Fields::new()));
        }
        Self(check_encoding(body, headers, names).and_then(|()| parse_object(body, names)))
    }

    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.0.as_ref().ok()?.get(name)?.as_deref().ok()
    }

    /// Returns the first field of a limit that has no certain value, with the reason.
    pub(crate) fn fault<'l>(&self, limit: &'l RequestLimit) -> Option<(&'l str, Fault)> {
        limit.body_fields().find_map(|name| match &self.0 {
            Ok(fields) => Some((name, *fields.get(name)?.as_ref().err()?)),
            Err(fault) => Some((name, *fault)),
        })
    }
}

fn check_encoding(body: &[u8], headers: &HeaderMap, names: &[&str]) -> Result<(), Fault> {
    if is_compressed(headers) {
        return Err(Fault::Compressed);
    }
    for line in headers.get_all(CONTENT_TYPE) {
        let line = String::from_utf8_lossy(line.as_bytes()).to_ascii_lowercase();
        let mut sets = line.split("charset").skip(1).map(|rest| {
            let value = rest.split(';').next().unwrap_or_default();
            value.trim_matches([' ', '\t', '=', '"'])
        });
        // `curl -d` calls any body a form, so such a body passes unless it has one of the fields in that reading too.
        let is_form = line.contains("x-www-form-urlencoded");
        if line.contains("multipart/")
            || sets.any(|set| !CHARACTER_SETS.contains(&set))
            || is_form && names.iter().any(|name| has_parameter(body, name))
        {
            return Err(Fault::MediaType);
        }
    }
    Ok(())
}

fn parse_object(body: &[u8], names: &[&str]) -> Result<Fields, Fault> {
    check_depth(body)?;
    let mut json = serde_json::Deserializer::from_slice(body);
    let fields = json.deserialize_map(Wanted(names));
    fields
        .and_then(|fields| json.end().map(|()| fields))
        .map_err(|_| Fault::NoObject)
}

/// Bounds the depth, which serde_json does not do for the values that it skips.
fn check_depth(mut rest: &[u8]) -> Result<(), Fault> {
    let mut depth = 0_usize;
    while let [byte, after @ ..] = rest {
        rest = after;
        match byte {
            b'{' | b'[' if depth == MAX_DEPTH => return Err(Fault::TooDeep),
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            b'"' => rest = after_string(rest),
            _ => {}
        }
    }
    Ok(())
}

/// Returns the bytes after the end of a string that has begun.
fn after_string(mut rest: &[u8]) -> &[u8] {
    while let Some(at) = memchr::memchr2(b'"', b'\\', rest) {
        if rest[at] == b'"' {
            return &rest[at + 1..];
        }
        rest = rest.get(at + 2..).unwrap_or_default();
    }
    &[]
}

/// Returns true if two names differ at most in letter case. `ſ` is a form of `s`, and the Kelvin sign one of `k`.
fn differs_only_in_case(sent: &str, name: &str) -> bool {
    let folded = sent
        .chars()
        .flat_map(char::to_uppercase)
        .flat_map(char::to_lowercase);
    folded.eq(name.chars().map(|letter| letter.to_ascii_lowercase()))
}

/// The reader of the top-level object.
struct Wanted<'a>(&'a [&'a str]);

impl<'de> Visitor<'de> for Wanted<'_> {
    type Value = Fields;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Fields, A::Error> {
        #[derive(Deserialize)]
        struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

        let mut fields = Fields::new();
        while let Some(Name(sent)) = object.next_key()? {
            let mut meant = self
                .0
                .iter()
                .filter(|name| differs_only_in_case(&sent, name))
                .peekable();
            if meant.peek().is_none() {
                object.next_value::<IgnoredAny>()?;
                continue;
            }
            let value = object.next_value_seed(Text)?;
            for &name in meant {
                let found = match &value {
                    _ if name != sent => Err(Fault::OtherCase),
                    _ if fields.contains_key(name) => Err(Fault::Repeated),
                    value => value.clone().ok_or(Fault::NoString),
                };
                fields.insert(name.to_owned(), found);
            }
        }
        Ok(fields)
    }
}

/// The reader of a value, which keeps only a string.
struct Text;

impl<'de> DeserializeSeed<'de> for Text {
    type Value = Option<String>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Self::Value, D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Text {
    type Value = Option<String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
        Ok(Some(text.to_owned()))
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Self::Value, A::Error> {
        IgnoredAny.visit_seq(list).map(|_| None)
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<Self::Value, A::Error> {
        IgnoredAny.visit_map(object).map(|_| None)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn model(body: &str, content_type: &str) -> Result<Option<String>, Fault> {
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, content_type.parse().unwrap())]);
        let mut fields = BodyFields::parse(body.as_bytes(), &headers, &["models"]).0?;
        fields.remove("models").transpose()
    }

    #[test]
    fn a_body_that_parsers_could_read_differently_has_no_value() {
        const JSON: &str = "application/json; charset=UTF-8";
        const FORM: &str = "application/x-www-form-urlencoded";
        let deep = format!(
            r#"{{"a":{}{}}}"#,
            "[".repeat(MAX_DEPTH),
            "]".repeat(MAX_DEPTH)
        );
        for (body, content_type, expected) in [
            ("", JSON, Ok(None)),
            ("{}", "application/json; charset=latin1", Ok(None)),
            (
                r#"{"a":{"models":"x"},"cut":"\ud83d","big":1e999}"#,
                JSON,
                Ok(None),
            ),
            (r#" {"m\u006fdels":"o\u0033"} "#, JSON, Ok(Some("o3"))),
            (r#"{"models":"o3","a":"b&c=d"}"#, FORM, Ok(Some("o3"))),
            (
                r#"{"models":"o3","a":"&model%73=x&"}"#,
                FORM,
                Err(Fault::MediaType),
            ),
            (
                r#"{"models":"o3"}"#,
                "multipart/form-data; boundary=a",
                Err(Fault::MediaType),
            ),
            (
                r#"{"models":"+AG8-3"}"#,
                "application/json;charset=\"utf-7\"",
                Err(Fault::MediaType),
            ),
            (
                r#"{"models":"a","m\u006fdels":"a"}"#,
                JSON,
                Err(Fault::Repeated),
            ),
            (r#"{"Models":"a","models":"b"}"#, JSON, Err(Fault::Repeated)),
            (
                r#"{"models":"a","modelſ":"b"}"#,
                JSON,
                Err(Fault::OtherCase),
            ),
            (r#"{"models":["a"]}"#, JSON, Err(Fault::NoString)),
            (r#"{"models":null}"#, JSON, Err(Fault::NoString)),
            (
                r#"{"models":"a"}{"models":"b"}"#,
                JSON,
                Err(Fault::NoObject),
            ),
            (r#"[{"models":"a"}]"#, JSON, Err(Fault::NoObject)),
            (
                r#"{"models":"a"/*,"models":"b"*/}"#,
                JSON,
                Err(Fault::NoObject),
            ),
            (&deep, JSON, Err(Fault::TooDeep)),
        ] {
            assert_eq!(
                model(body, content_type),
                expected.map(|value| value.map(str::to_owned)),
                "{body}"
            );
        }
    }

    #[test]
    fn a_field_is_found_among_any_others_and_no_part_of_the_body_passes() {
        let pieces = ["{", "}", "[", "]", "\"", "\\", "models", ":", "ä", "\n"];
        for seed in 0..500 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut text = || String::from_iter((0..6).filter_map(|_| random.choice(pieces)));
            let value = text();
            let long = text().repeat(MAX_DEPTH);
            let body =
                json!({ text(): [{ "models": text() }, long], "models": value, text(): text() })
                    .to_string();
            assert_eq!(model(&body, "text/plain"), Ok(Some(value)), "seed {seed}");
            let part = &body[..body.floor_char_boundary(random.usize(1..body.len()))];
            assert_eq!(
                model(part, "text/plain"),
                Err(Fault::NoObject),
                "seed {seed}"
            );
        }
    }
}
