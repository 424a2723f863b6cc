//! The body of a call: one object of JSON, whose values become the same texts that a client of Redis sends.

use std::{borrow::Cow, fmt};

use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, MapAccess, Unexpected, Visitor};
use serde_json::Value;
use weir_admission::{Field, WITH_LIMITS};
use weir_model::experiment::MAX_NAME_BYTES;

use super::problem::Problem;

/// Maximum number of keys, which is more than a valid call can have. A body with more is refused.
const MAX_KEYS: usize = 32;
/// The lowest number that stands for several whole numbers in floating point: 2 to the power of 53.
const FIRST_INEXACT: f64 = 9_007_199_254_740_992.0;
/// Programs of Windows write this before UTF-8.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// A value as text; `None` for `null`.
type Text<'a> = Option<Cow<'a, str>>;

/// The keys of a body with their values. No key occurs twice.
#[derive(Default)]
pub(super) struct Body<'a>(Vec<(Cow<'a, str>, Text<'a>)>);

impl<'a> Body<'a> {
    pub(super) fn parse(bytes: &'a [u8]) -> Result<Self, Problem> {
        parse(bytes, r#"{"action":"send-sms"}"#).map_err(Problem::bad_request)
    }

    /// Returns the value of a required key, and all other fields that have a value.
    pub(super) fn split(&self, key: &str) -> Result<(&[u8], Vec<Field<'_>>), Problem> {
        let entries = self.0.iter();
        let mut fields: Vec<Field<'_>> = entries
            .filter_map(|(name, value)| Some([name.as_bytes(), value.as_ref()?.as_bytes()]))
            .collect();
        let Some(index) = fields.iter().position(|[name, _]| *name == key.as_bytes()) else {
            return Err(Problem::bad_request(format!(
                "the body has no `{key}`, which this call needs"
            )));
        };
        let [_, value] = fields.remove(index);
        Ok((value, fields))
    }
}

/// Parses a body. The error for one that is not JSON has the `example`.
pub(super) fn parse<'a, T: Deserialize<'a>>(bytes: &'a [u8], example: &str) -> Result<T, String> {
    let bytes = bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes);
    // A derived reader would take a list for the values of its fields.
    if bytes.trim_ascii_start().starts_with(b"[") {
        return Err(format!(
            "the body is a list, expected one object with the fields of a call, such as {example}"
        ));
    }
    serde_json::from_slice(bytes).map_err(|error| match error.is_data() {
        true => error.to_string(),
        false => {
            format!("the body is not JSON in UTF-8: {error}; send an object such as {example}")
        }
    })
}

/// Returns a value as the text that a field of a call would have.
pub(super) fn text<'v>(key: &str, value: &'v Value) -> Result<Text<'v>, String> {
    TextOf(key)
        .deserialize(value)
        .map_err(|error| error.to_string())
}

/// Returns the name of a user or an event, which is text or a whole number as in all calls; `None` for `null`.
pub(super) fn name<'v>(key: &str, value: &'v Value) -> Result<Text<'v>, String> {
    let text = text(key, value)?;
    match text.as_deref().map(str::len) {
        None | Some(1..=MAX_NAME_BYTES) => Ok(text),
        Some(bytes) => Err(format!(
            "`{key}` has {bytes} bytes, expected 1 to {MAX_NAME_BYTES}"
        )),
    }
}

impl<'a> Deserialize<'a> for Body<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'a> Visitor<'a> for Body<'a> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("one object with the fields of a call")
    }

    fn visit_map<M: MapAccess<'a>>(mut self, mut map: M) -> Result<Self, M::Error> {
        while let Some(key) = map.next_key_seed(TextOf("a key"))?.flatten() {
            if self.0.len() == MAX_KEYS {
                return Err(de::Error::custom(format!(
                    "expected at most {MAX_KEYS} keys, found more"
                )));
            }
            // Parsers differ in which of two values they keep, so a proxy may have checked the other one.
            if self.0.iter().any(|(earlier, _)| *earlier == key) {
                return Err(de::Error::custom(format!(
                    "expected each key once, found `{key}` again"
                )));
            }
            let value = map.next_value_seed(TextOf(&key))?;
            self.0.push((key, value));
        }
        Ok(self)
    }
}

/// The reader of one value, with its name for errors.
struct TextOf<'k>(&'k str);

impl<'a> DeserializeSeed<'a> for TextOf<'_> {
    type Value = Text<'a>;

    fn deserialize<D: Deserializer<'a>>(self, deserializer: D) -> Result<Text<'a>, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'a> Visitor<'a> for TextOf<'_> {
    type Value = Text<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "a string or a whole number of at most 64 bits for `{}`",
            self.0
        )
    }

    fn visit_unit<E>(self) -> Result<Text<'a>, E> {
        Ok(None)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<Text<'a>, E> {
        match self.0.eq_ignore_ascii_case(WITH_LIMITS) {
            true => Ok(Some(if value { "1" } else { "0" }.into())),
            false => Err(E::invalid_type(Unexpected::Bool(value), &self)),
        }
    }

    fn visit_borrowed_str<E>(self, text: &'a str) -> Result<Text<'a>, E> {
        Ok(Some(text.into()))
    }

    fn visit_str<E>(self, text: &str) -> Result<Text<'a>, E> {
        Ok(Some(text.to_owned().into()))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Text<'a>, E> {
        Ok(Some(number.to_string().into()))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Text<'a>, E> {
        Ok(Some(number.to_string().into()))
    }

    /// Accepts `3.0` and `1e3`, since many languages write computed amounts in this way.
    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Text<'a>, E> {
        if number.fract() == 0.0 && number.abs() < FIRST_INEXACT {
            return Ok(Some(number.to_string().into()));
        }
        Err(E::invalid_value(Unexpected::Float(number), &self))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Map;

    use super::*;

    #[test]
    fn an_accepted_body_means_the_same_to_a_general_parser() {
        let valid = r#"{"a":"x\u00e9\n","b":-12,"\u0063":null,"d":3.0,"e":"é"}"#;
        let mut accepted = 0;
        for seed in 0..5_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut bytes = valid.as_bytes().to_vec();
            for _ in 0..=seed % 3 {
                bytes[random.usize(..valid.len())] =
                    random.choice(*b"abce019.-\"\\,:[{} \0\xff").unwrap();
            }
            let Ok(Body(entries)) = Body::parse(&bytes) else {
                continue;
            };
            accepted += 1;
            let general: Map<_, _> = serde_json::from_slice(&bytes).unwrap();
            assert_eq!(entries.len(), general.len(), "seed {seed}");
            for (key, text) in entries {
                let expected = match &general[&*key] {
                    Value::Null => None,
                    Value::String(text) => Some(text.clone()),
                    number => Some(format!("{:.0}", number.as_f64().unwrap())),
                };
                assert_eq!(text.map(String::from), expected, "seed {seed}");
            }
        }
        assert!(accepted > 100, "{accepted}");
    }
}
