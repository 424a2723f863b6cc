//! The keys of one `[[action]]`.

use std::collections::{BTreeMap, BTreeSet};

use weir_model::requests::Action;

use super::{
    language::{MAX_ACTIONS, MAX_ATTRIBUTE_BYTES, MAX_ATTRIBUTES},
    names::{Entry, Names},
    web,
};
use crate::{Diagnostic, Value};

/// The fields that every call may have.
const COMMON_FIELDS: [&str; 7] = [
    "customer", "user", "plan", "address", "cost", "tokens", "hold",
];
/// The other words with a meaning in calls or in `per`.
const RESERVED_WORDS: [&str; 4] = ["action", "ticket", "route", "host"];

/// The actions of a file.
pub(super) struct Actions<'d> {
    names: Names<'d>,
    /// The entries in the order of the file. Those with errors are `None`.
    pub(super) entries: Vec<Option<Action>>,
    /// The name of the first action with each attribute.
    declarers: BTreeMap<String, String>,
}

impl<'d> Actions<'d> {
    pub(super) fn read((names, entries): (Names<'d>, Vec<Entry<'d>>)) -> Self {
        let entries: Vec<_> = entries.into_iter().map(read).collect();
        let mut declarers = BTreeMap::new();
        for action in entries.iter().flatten().rev() {
            for attribute in &action.attributes {
                declarers.insert(attribute.clone(), action.name.clone());
            }
        }
        Self {
            names,
            entries,
            declarers,
        }
    }

    /// Improves the error about a part of `per` in a limit without actions, if that part is an attribute.
    pub(super) fn advise_on(&self, part: &str, error: Diagnostic) -> Diagnostic {
        match self.declarers.get(part) {
            Some(action) => error.suggest(format!(
                "it is an attribute, so add `actions = [\"{action}\"]`"
            )),
            None => error,
        }
    }

    /// Returns the positions of the actions that a limit names.
    pub(super) fn find(&self, value: &Value<'_>) -> Option<BTreeSet<usize>> {
        let names = value
            .not_empty("name an action; without \"actions\" the limit applies only to routes")?
            .list(MAX_ACTIONS)?;
        // All are looked up first, so that each error is reported.
        let positions: Vec<_> = names.iter().map(|name| self.names.find(name)).collect();
        positions.into_iter().collect()
    }

    /// Returns the actions at these positions; `None` if one has an error.
    pub(super) fn at(&self, positions: &BTreeSet<usize>) -> Option<Vec<&Action>> {
        positions
            .iter()
            .map(|&position| self.entries[position].as_ref())
            .collect()
    }
}

fn read(Entry { name, mut table }: Entry<'_>) -> Option<Action> {
    let attributes = table.optional_as("attributes", |value| attributes(&value));
    let keys_of_limits = [
        "limits",
        "per",
        "rate",
        "burst",
        "quota",
        "concurrent",
        "plans",
    ];
    table.misplaced(
        &keys_of_limits.map(|key| (key, "a [[limit]] that names this action in `actions`")),
    );
    table.misplaced(&["cost", "tokens", "hold"].map(|key| (key, "each call of the application")));
    table.finish();
    Some(Action {
        name: name?,
        attributes: attributes?.unwrap_or_default(),
        limits: Vec::new(),
    })
}

fn attributes(value: &Value<'_>) -> Option<Vec<String>> {
    let mut seen = BTreeSet::new();
    value.each(MAX_ATTRIBUTES, |element| {
        let name = element.parsed(attribute)?;
        if !seen.insert(name.to_ascii_lowercase()) {
            element.error(
                Diagnostic::new(format!("the attribute \"{name}\" is repeated"))
                    .suggest("remove one of them"),
            );
        }
        Some(name)
    })
}

fn attribute(text: &str) -> Result<String, Diagnostic> {
    let name = web::bounded(text)?.trim();
    let is_in = |words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(name));
    let advice = if is_in(&COMMON_FIELDS) {
        "every call may have this field, so remove it here".to_string()
    } else if is_in(&RESERVED_WORDS) {
        format!("the word is reserved, so choose another, such as \"{name}_id\"")
    } else if is_attribute_name(name) {
        return Ok(name.to_string());
    } else {
        format!(
            "begin with a letter, and use at most {MAX_ATTRIBUTE_BYTES} letters, digits, \"_\" and \"-\" of ASCII"
        )
    };
    Err(Diagnostic::new(format!(
        "an attribute cannot be named \"{}\"",
        name.escape_debug()
    ))
    .suggest(advice))
}

/// Returns true if an action can declare an attribute with this name.
pub(super) fn can_declare(name: &str) -> bool {
    attribute(name).is_ok()
}

fn is_attribute_name(name: &str) -> bool {
    name.len() <= MAX_ATTRIBUTE_BYTES
        && name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}
