//! The names of columns, in any case and with any punctuation.

use std::collections::BTreeSet;

use weir_language::closest;
use weir_model::names::join_names;

/// Maximum number of ignored columns that a warning counts.
const MAX_IGNORED: usize = 100;
/// Maximum length of a word in a name that a message shows. A longer one may be a key.
const MAX_SHOWN_WORD: usize = 12;
/// Parts of the names that people give to the column of an end.
const WORDS_OF_ENDS: [&str; 6] = ["expir", "until", "validto", "endsat", "enddate", "endtime"];

/// The columns of one kind of file.
pub(crate) struct Columns {
    pub(crate) required: &'static [&'static str],
    pub(crate) optional: &'static [&'static str],
    /// Other names, each with its column.
    pub(crate) aliases: &'static [(&'static str, &'static str)],
    /// The optional column with the time at which an entry ends.
    pub(crate) end: &'static str,
    /// Returns the kind of a further column that rows keep, given the letters of its name. Several may have one kind.
    pub(crate) further: fn(&str) -> Option<&'static str>,
    /// Required columns, each with the advice for a file without it.
    pub(crate) remedies: &'static [(&'static str, &'static str)],
}

/// The unknown columns of a file, as messages name them.
#[derive(Default)]
pub(super) struct Ignored(BTreeSet<String>);

impl Ignored {
    pub(super) fn warning(self) -> Option<String> {
        join_names(self.0).map(|names| format!("these columns are ignored: {names}"))
    }
}

impl Columns {
    fn all(&self) -> impl Iterator<Item = &'static str> {
        self.required.iter().chain(self.optional).copied()
    }

    /// Returns the end of a message about a missing column, which may be empty.
    pub(crate) fn remedy(&self, column: &str) -> String {
        let found = self.remedies.iter().find(|(name, _)| *name == column);
        found
            .map(|(_, advice)| format!("; {advice}"))
            .unwrap_or_default()
    }

    pub(super) fn find(&self, name: &str) -> Option<&'static str> {
        let mut names = self
            .all()
            .map(|column| (column, column))
            .chain(self.aliases.iter().copied());
        names
            .find(|(known, _)| *known == name || letters(known).eq(letters(name)))
            .map(|(_, column)| column)
    }

    /// Returns the column of each name. A name that resembles a missing column is an error, since a misspelt end
    /// would make entries last for ever.
    pub(super) fn resolve(
        &self,
        names: &[&str],
        ignored: &mut Ignored,
    ) -> Result<Vec<Option<&'static str>>, String> {
        let found = Vec::from_iter(names.iter().map(|name| {
            self.find(name)
                .or_else(|| (self.further)(&String::from_iter(letters(name))))
        }));
        let count = |column: &str| found.iter().filter(|one| **one == Some(column)).count();
        if let Some(column) = self.all().find(|column| count(column) > 1) {
            return Err(format!("two columns stand for `{column}`"));
        }
        let missing = Vec::from_iter(self.all().filter(|column| count(column) == 0));
        for (position, name) in names.iter().map(|name| name.trim()).enumerate() {
            if found[position].is_some() || name.is_empty() {
                continue;
            }
            let shown = shown(name, position);
            let end = (missing.contains(&self.end) && names_an_end(name)).then_some(self.end);
            if let Some(meant) = end.or_else(|| closest(name, missing.iter().copied())) {
                return Err(format!(
                    "the column {shown} is unknown; name it `{meant}`, or remove it"
                ));
            }
            if ignored.0.len() < MAX_IGNORED {
                ignored.0.insert(shown);
            }
        }
        Ok(found)
    }
}

fn letters(name: &str) -> impl Iterator<Item = char> {
    name.chars()
        .filter(|letter| letter.is_alphanumeric())
        .map(|letter| letter.to_ascii_lowercase())
}

fn names_an_end(name: &str) -> bool {
    let name = String::from_iter(letters(name));
    matches!(&*name, "end" | "ends" | "for" | "ttl")
        || WORDS_OF_ENDS.iter().any(|word| name.contains(word))
}

/// Returns a name of at most three short words, or else the column's number.
fn shown(name: &str, position: usize) -> String {
    let mut words = name.splitn(3, [' ', '_']);
    match words.all(|word| word.len() <= MAX_SHOWN_WORD && word.chars().all(char::is_alphabetic)) {
        true => format!("{name:?}"),
        false => format!("number {}", position + 1),
    }
}
