//! The names of entries, and references to them.

use std::{cell::Cell, collections::BTreeMap};

use crate::{
    Diagnostic, Table, Value,
    suggest::closest,
    syntax::{self, MAX_NAME_BYTES},
};

/// Number of wrong references for which a similar name is searched. Each search reads all names.
const MAX_SUGGESTIONS: u32 = 16;

/// The kinds of entries whose names are in the code of applications, which has conventions of its own.
const APPLICATION_KINDS: [&str; 2] = ["action", "flag"];

/// Returns true if an action or a flag can have this name. No IP address is such a name.
#[must_use]
pub fn is_application_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    match text.starts_with(|first: char| first.is_ascii_alphabetic()) {
        true => text.len() <= MAX_NAME_BYTES && text.bytes().all(is_allowed),
        false => syntax::name(text).is_ok(),
    }
}

/// A table such as `[[route]]`, whose name has been read.
pub(super) struct Entry<'d> {
    /// `None` if the name is missing or invalid.
    pub(super) name: Option<String>,
    pub(super) table: Table<'d>,
}

/// The names of all entries of one kind.
pub(super) struct Names<'d> {
    kind: &'static str,
    /// The position and line of each name as written, valid or not.
    places: BTreeMap<&'d str, (usize, u32)>,
    suggestions_left: Cell<u32>,
}

impl<'d> Names<'d> {
    /// Reads the names of all `[[kind]]`, of which there may be `most`.
    pub(super) fn read(
        root: &mut Table<'d>,
        kind: &'static str,
        most: usize,
    ) -> Option<(Self, Vec<Entry<'d>>)> {
        let tables = root.tables(kind)?;
        if let Some(surplus) = tables.get(most) {
            let found = tables.len();
            surplus.error(Diagnostic::new(format!(
                "the file has {found} times [[{kind}]], expected at most {most}"
            )));
            return None;
        }
        let mut names = Self {
            kind,
            places: BTreeMap::new(),
            suggestions_left: Cell::new(MAX_SUGGESTIONS),
        };
        let example = format!("\"my-{kind}\"");
        let entries = tables.into_iter().enumerate().map(|(position, mut table)| {
            let value = table.required("name", &example);
            let name = value.and_then(|value| names.add(&value, position));
            Entry { name, table }
        });
        let entries = entries.collect();
        Some((names, entries))
    }

    fn add(&mut self, value: &Value<'d>, position: usize) -> Option<String> {
        let (name, kind) = (value.string()?, self.kind);
        let (first, line) = *self.places.entry(name).or_insert((position, value.line()));
        if first != position {
            let name = name.escape_debug();
            value.error(
                Diagnostic::new(format!(
                    "the name \"{name}\" is already used on line {line}"
                ))
                .suggest(format!("every [[{kind}]] needs a name of its own")),
            );
            return None;
        }
        value.parsed(|text| self.parse(text))
    }

    fn parse(&self, text: &str) -> Result<String, Diagnostic> {
        if !APPLICATION_KINDS.contains(&self.kind) {
            return syntax::name(text);
        }
        if is_application_name(text) {
            return Ok(text.to_owned());
        }
        let error = Diagnostic::new(format!(
            "\"{}\" is not a name: 1 to {MAX_NAME_BYTES} of a-z, 0-9 and -, and also of A-Z, _ and . if it begins with a letter",
            text.escape_debug()
        ));
        let dashed = text.trim().replace([' ', ':', '/'], "-");
        let plain = dashed.to_ascii_lowercase().replace(['_', '.'], "-");
        Err(
            match [dashed, plain]
                .iter()
                .find(|meant| is_application_name(meant))
            {
                Some(meant) => error.suggest(format!("write \"{meant}\"")),
                None => error,
            },
        )
    }

    pub(super) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.places.contains_key(name)
    }

    /// Returns the position of the entry that a value names.
    pub(super) fn find(&self, value: &Value<'_>) -> Option<usize> {
        value.parsed(|name| self.position(name))
    }

    /// Returns the position of the entry with a name.
    pub(super) fn position(&self, name: &str) -> Result<usize, Diagnostic> {
        let place = self.places.get(name).ok_or_else(|| self.unknown(name));
        place.map(|(position, _)| *position)
    }

    fn unknown(&self, name: &str) -> Diagnostic {
        let kind = self.kind;
        let diagnostic = Diagnostic::new(format!("no {kind} \"{}\"", name.escape_debug()));
        let left = self.suggestions_left.get();
        self.suggestions_left.set(left.saturating_sub(1));
        let names = self.places.keys().copied();
        let names = names.filter(|name| self.parse(name).is_ok());
        match (left > 0).then(|| closest(name, names)).flatten() {
            Some(meant) => diagnostic.suggest(format!("did you mean \"{meant}\"?")),
            None => diagnostic.suggest(format!("add a [[{kind}]] with this name")),
        }
    }
}

impl<'d> Value<'d> {
    /// Returns the result of `read` for each element of a list of at most `most`, without repetitions.
    pub(super) fn each<T: PartialEq>(
        &self,
        most: usize,
        read: impl FnMut(&Self) -> Option<T>,
    ) -> Option<Vec<T>> {
        // All elements are read first, so that each error is reported.
        let elements: Vec<Option<T>> = self.list(most)?.iter().map(read).collect();
        let mut distinct = Vec::with_capacity(elements.len());
        for element in elements.into_iter().collect::<Option<Vec<T>>>()? {
            if !distinct.contains(&element) {
                distinct.push(element);
            }
        }
        Some(distinct)
    }

    /// Returns the value unless it is an empty list, for which `advice` is given.
    pub(super) fn not_empty(&self, advice: &str) -> Option<&Self> {
        if self.is_list() && self.length() == 0 {
            self.error(Diagnostic::new(format!("\"{}\" is empty", self.key())).suggest(advice));
            return None;
        }
        Some(self)
    }
}
