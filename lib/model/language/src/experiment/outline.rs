//! A valid document as entries with keys, which can be compared, replaced and written again.

use std::{
    collections::BTreeMap,
    fmt::{self, Write as _},
};

use toml::de::{DeTable, DeValue};
use weir_model::experiment::{Edit, Keys, Section};

/// The key that `weir apply` adds to most packet limits. Revisions of release 0.8.0 lack it.
pub(super) const ON_EXPIRY: &str = "on_expiry";

/// The content of a document, without its comments and layout.
#[derive(Clone, Default)]
pub(super) struct Outline {
    /// The keys outside all entries, such as `version` and `fleet`.
    settings: Keys,
    /// The entries of each kind, such as `limit`, in the order of the document.
    entries: BTreeMap<String, Vec<Keys>>,
}

impl Outline {
    /// Reads a document that has been checked.
    pub(super) fn of(text: &str) -> Self {
        let (root, _errors) = DeTable::parse_recoverable(text);
        let mut outline = Self::default();
        for (key, value) in root.get_ref() {
            let (key, value) = (key.get_ref().to_string(), value.get_ref());
            if let Some(tables) = value.as_array() {
                let tables = tables.iter().filter_map(|one| one.get_ref().as_table());
                outline.entries.insert(key, tables.map(keys).collect());
            } else {
                outline.settings.insert(key, inline(value));
            }
        }
        outline
    }

    /// Returns the names of all entries of a kind.
    pub(super) fn names(&self, section: Section) -> impl Iterator<Item = &str> {
        self.all(section).filter_map(name)
    }

    pub(super) fn entry(&self, section: Section, wanted: &str) -> Option<&Keys> {
        self.all(section).find(|entry| name(entry) == Some(wanted))
    }

    /// Returns true if an entry has these keys, or is missing as they are. The default `on_expiry` makes no difference.
    pub(super) fn has(&self, section: Section, name: &str, keys: Option<&Keys>) -> bool {
        let found = self.entry(section, name);
        match found.zip(keys) {
            Some((found, keys)) => without_default(found).eq(without_default(keys)),
            None => found == keys,
        }
    }

    fn all(&self, section: Section) -> impl Iterator<Item = &Keys> {
        self.entries.get(section.table()).into_iter().flatten()
    }

    /// Replaces, adds or removes an entry.
    pub(super) fn apply(&mut self, edit: &Edit) {
        let entries = self.entries.entry(edit.section.table().into()).or_default();
        let found = entries.iter().position(|one| name(one) == Some(&edit.name));
        let replaced = found.map_or(entries.len()..entries.len(), |at| at..at + 1);
        entries.splice(replaced, edit.after.clone());
    }
}

/// Formats the document as TOML.
impl fmt::Display for Outline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (key, value) in &self.settings {
            writeln!(f, "{key} = {value}")?;
        }
        for (table, entries) in &self.entries {
            for entry in entries {
                writeln!(f, "\n[[{table}]]")?;
                for (key, value) in entry {
                    writeln!(f, "{key} = {value}")?;
                }
            }
        }
        Ok(())
    }
}

/// Returns true if an entry has the `on_expiry` that it would get without the key.
pub(super) fn has_default_expiry(keys: &Keys) -> bool {
    let has = |key: &str, value: &str| keys.get(key).is_some_and(|found| found == value);
    has(ON_EXPIRY, "\"keep\"") && !has("promise", "\"strict\"")
}

fn without_default(keys: &Keys) -> impl Iterator<Item = (&String, &String)> {
    let has_default = has_default_expiry(keys);
    (keys.iter()).filter(move |(key, _)| !has_default || *key != ON_EXPIRY)
}

/// Returns the name of an entry. No name has a character that needs an escape.
fn name(entry: &Keys) -> Option<&str> {
    Some(entry.get("name")?.trim_matches('"'))
}

fn keys(table: &DeTable<'_>) -> Keys {
    let is_bare = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_');
    let pairs = table.iter().map(|(key, value)| {
        let key: &str = key.get_ref();
        let key = match !key.is_empty() && key.chars().all(is_bare) {
            true => key.to_string(),
            false => quoted(key),
        };
        (key, inline(value.get_ref()))
    });
    pairs.collect()
}

/// Formats a value on one line. Equal values get the same text, whatever their quotes and layout were.
pub(super) fn inline(value: &DeValue<'_>) -> String {
    match value {
        DeValue::String(text) => quoted(text),
        DeValue::Integer(number) => number.to_string(),
        DeValue::Float(number) => number.to_string(),
        DeValue::Boolean(truth) => truth.to_string(),
        DeValue::Datetime(date) => date.to_string(),
        DeValue::Array(elements) => {
            let elements: Vec<String> = elements.iter().map(|one| inline(one.get_ref())).collect();
            format!("[{}]", elements.join(", "))
        }
        DeValue::Table(table) => {
            let pairs = keys(table).into_iter();
            let pairs: Vec<String> = pairs.map(|(key, one)| format!("{key} = {one}")).collect();
            format!("{{ {} }}", pairs.join(", "))
        }
    }
}

fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for letter in text.chars() {
        match letter {
            '"' | '\\' => quoted.extend(['\\', letter]),
            _ if letter.is_control() => drop(write!(quoted, "\\u{:04x}", u32::from(letter))),
            _ => quoted.push(letter),
        }
    }
    quoted + "\""
}
