//! The keys of one `[[flag]]`, and references to flags in headers.

use std::fmt::Write as _;

use serde_json::{Number, Value as Json};
use toml::de::DeValue;
use weir_model::requests::{Flag, FlagKind, FlagValue, HeaderPart};

use super::{
    language::MAX_FLAG_BYTES,
    names::{Entry, Names},
};
use crate::{Diagnostic, Value};

/// The flags of a file.
pub(super) struct Flags<'d> {
    names: Names<'d>,
    /// The entries in the order of the file. Those with errors are `None`.
    pub(super) entries: Vec<Option<Flag>>,
}

impl<'d> Flags<'d> {
    pub(super) fn read((names, entries): (Names<'d>, Vec<Entry<'d>>)) -> Self {
        Self {
            names,
            entries: entries.into_iter().map(read).collect(),
        }
    }

    /// Parses the text between braces in a header; `None` if it names no flag.
    ///
    /// In a file without flags `{flag:NAME}` is ordinary text, as it is for the versions of Weir that have none.
    pub(super) fn placeholder(
        &self,
        word: &str,
        header: &Value<'_>,
    ) -> Result<Option<HeaderPart>, Diagnostic> {
        let Some((_, name)) = word.split_once(':').filter(|(kind, _)| {
            kind.trim()
                .trim_end_matches('s')
                .eq_ignore_ascii_case("flag")
        }) else {
            return Ok(None);
        };
        let name = name.trim();
        if self.entries.is_empty() {
            let warning =
                Diagnostic::new("the file has no flags, so this value is sent as it is written");
            header.warning(warning.suggest(format!("add a [[flag]] with the name {name:?}")));
            return Ok(None);
        }
        let flag = self.entries[self.names.position(name)?].as_ref();
        if flag.is_some_and(|flag| flag.value.kind == FlagKind::Table) {
            let error = Diagnostic::new(format!(
                "the flag \"{name}\" is a table, which a header cannot hold"
            ));
            return Err(error
                .suggest("write a flag for each value, or let the application fetch it by OFREP"));
        }
        Ok(Some(HeaderPart::Flag(name.to_string())))
    }
}

fn read(Entry { name, mut table }: Entry<'_>) -> Option<Flag> {
    let written = table.required("value", "\"classic\"");
    let value = written.as_ref().and_then(value);
    table.misplaced(&["variants", "weight", "share"].map(|key| (key, "an experiment file")));
    table.finish();
    Some(Flag {
        name: name?,
        value: value?,
    })
}

/// Reads the value of a flag.
pub(crate) fn value(written: &Value<'_>) -> Option<FlagValue> {
    let checked = checked(written.value.get_ref());
    checked.map_err(|error| written.error(error)).ok()
}

fn checked(written: &DeValue<'_>) -> Result<FlagValue, Diagnostic> {
    let value = to_json(written)?;
    let json = value.to_string();
    let bytes = value.as_str().map_or(json.len(), str::len);
    if bytes > MAX_FLAG_BYTES {
        return Err(Diagnostic::new(format!(
            "the flag's value has {bytes} bytes, expected at most {MAX_FLAG_BYTES}"
        )));
    }
    let (kind, in_header) = match &value {
        Json::String(text) => (FlagKind::Text, in_header(text)),
        Json::Bool(_) => (FlagKind::Boolean, json.clone()),
        Json::Number(number) if number.is_f64() => (FlagKind::Float, json.clone()),
        Json::Number(_) => (FlagKind::Integer, json.clone()),
        Json::Object(_) => (FlagKind::Table, String::new()),
        Json::Array(_) | Json::Null => {
            let error = Diagnostic::new(
                "the flag's value is a list, expected text, true or false, a number or a table",
            );
            return Err(error.suggest("put the list into a table, like { sizes = [1, 2] }"));
        }
    };
    Ok(FlagValue {
        kind,
        json,
        in_header,
    })
}

/// Converts a value. The parser of TOML has bounded its depth.
fn to_json(value: &DeValue<'_>) -> Result<Json, Diagnostic> {
    let impossible = |what: &str| {
        Diagnostic::new(format!("a flag cannot hold {what}")).suggest("write it in quotation marks")
    };
    Ok(match value {
        DeValue::String(text) => Json::from(&**text),
        DeValue::Boolean(truth) => Json::from(*truth),
        DeValue::Integer(number) => {
            let number = i64::from_str_radix(number.as_str(), number.radix());
            number
                .map_err(|_| impossible("a number of more than 64 bits"))?
                .into()
        }
        DeValue::Float(number) => {
            let number = number.as_str().parse().ok().and_then(Number::from_f64);
            number
                .ok_or_else(|| impossible("a number that is not finite"))?
                .into()
        }
        DeValue::Datetime(_) => return Err(impossible("a date or a time")),
        DeValue::Array(list) => list
            .iter()
            .map(|one| to_json(one.get_ref()))
            .collect::<Result<_, _>>()?,
        DeValue::Table(table) => {
            let pairs = table
                .iter()
                .map(|(key, one)| Ok((key.get_ref().to_string(), to_json(one.get_ref())?)));
            pairs.collect::<Result<_, Diagnostic>>()?
        }
    })
}

/// Returns a text as it is if a header can carry it, and otherwise with percent-encoding.
fn in_header(text: &str) -> String {
    if text.trim() == text
        && text
            .bytes()
            .all(|byte| byte == b' ' || byte.is_ascii_graphic())
    {
        return text.to_string();
    }
    let mut encoded = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_graphic() && byte != b'%' {
            encoded.push(byte.into());
        } else {
            let _ = write!(encoded, "%{byte:02X}");
        }
    }
    encoded
}
