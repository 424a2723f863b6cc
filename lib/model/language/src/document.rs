//! A TOML document with the positions of its keys and values, and the problems found in it.
//!
//! A reader takes each known key from a [`Table`] and converts its [`Value`]. Errors are added to the
//! document and reading continues, so one run finds all of them. [`Table::finish`] reports unknown keys.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::Range,
};

use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use crate::{
    mistake,
    outcome::{NamedList, Need, Outcome},
    position::LineIndex,
    problem::{Diagnostic, Problem, Severity},
    rewrite::{RewriteResult, Rewrites},
    suggest::closest,
};

/// A parsed text with the problems found so far.
pub struct Document<'t> {
    root: DeTable<'t>,
    notes: Notes<'t>,
}

pub(super) struct Notes<'t> {
    lines: LineIndex<'t>,
    /// Lines with a syntax error. Further problems there are consequences of it.
    broken_lines: BTreeSet<u32>,
    found: RefCell<Vec<ProblemAt>>,
    rewrites: Rewrites,
    /// True if the text comes from its author, so defaults have to be written into the stored document.
    is_draft: bool,
    /// The mark around an unknown key in messages.
    quote: char,
    need: RefCell<Option<Need>>,
    /// Paths of prefix lists, with the byte of the first occurrence.
    lists: RefCell<BTreeMap<String, usize>>,
}

/// A [`Problem`] at a byte offset, ordered by that offset first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ProblemAt {
    byte: usize,
    severity: Severity,
    message: String,
    suggestion: Option<String>,
}

impl<'t> Document<'t> {
    /// Parses a text. Syntax errors are reported, and as much as possible is kept.
    #[must_use]
    pub fn parse(text: &'t str) -> Self {
        let (root, errors) = DeTable::parse_recoverable(text);
        let lines = LineIndex::of(text);
        let mut broken_lines = BTreeSet::new();
        let mut found = Vec::new();
        for error in errors {
            let byte = error.span().map_or(0, |span| span.start);
            // One error confuses the rest of its line, so only the first message is useful.
            if broken_lines.insert(lines.line(byte)) {
                let diagnostic = mistake::explained(text, byte, error.message());
                found.push(ProblemAt {
                    byte,
                    severity: Severity::Error,
                    message: diagnostic.message,
                    suggestion: diagnostic.suggestion,
                });
            }
        }
        Self {
            root: root.into_inner(),
            notes: Notes {
                lines,
                broken_lines,
                found: RefCell::new(found),
                rewrites: Rewrites::default(),
                is_draft: false,
                quote: '`',
                need: RefCell::new(None),
                lists: RefCell::new(BTreeMap::new()),
            },
        }
    }

    /// Parses a text as its author wrote it; see [`Draft`](crate::Draft).
    pub(super) fn draft(text: &'t str) -> Self {
        let mut document = Self::parse(text);
        document.notes.is_draft = true;
        document
    }

    /// Parses a text whose messages put unknown keys in quotation marks.
    pub(super) fn with_quoted_keys(text: &'t str) -> Self {
        let mut document = Self::parse(text);
        document.notes.quote = '"';
        document
    }

    /// Returns true if the document has this key outside every table.
    pub(super) fn has(&self, key: &str) -> bool {
        self.root.contains_key(key)
    }

    /// Returns true if the document has `[key]` or `[[key]]`.
    pub(super) fn has_table(&self, key: &str) -> bool {
        self.root
            .get(key)
            .is_some_and(|value| value.get_ref().is_table() || value.get_ref().is_array())
    }

    /// Returns the text with the replacements for the stored document.
    pub(super) fn rewritten(&self) -> RewriteResult {
        self.notes.rewrites.applied_to(self.notes.lines.text())
    }

    /// Returns the table of the whole document.
    #[must_use]
    pub fn root(&self) -> Table<'_> {
        Table::new(Some(&self.root), &self.notes, 0, String::new())
    }

    /// Returns `value`, unless there was an error, with all problems.
    #[must_use]
    pub fn finish<T>(self, value: Option<T>) -> Outcome<T> {
        let mut found = self.notes.found.into_inner();
        found.sort();
        found.dedup();
        let places: Vec<(u32, u32)> = self
            .notes
            .lines
            .positions(found.iter().map(|found| found.byte))
            .collect();
        let lists = self.notes.lists.into_inner();
        let places_of_lists = self.notes.lines.positions(lists.values().copied());
        let lists = lists
            .keys()
            .zip(places_of_lists)
            .map(|(path, (line, column))| NamedList {
                path: path.clone(),
                line,
                column,
            })
            .collect();
        let problems: Vec<Problem> = found
            .into_iter()
            .zip(places)
            .map(|(found, (line, column))| Problem {
                line,
                column,
                severity: found.severity,
                message: found.message,
                suggestion: found.suggestion,
            })
            .collect();
        let failed = problems
            .iter()
            .any(|problem| problem.severity == Severity::Error);
        debug_assert!(value.is_some() || failed, "no value, but no error either");
        Outcome {
            value: value.filter(|_| !failed),
            problems,
            need: self.notes.need.into_inner(),
            lists,
        }
    }
}

impl Notes<'_> {
    fn note(&self, byte: usize, severity: Severity, diagnostic: Diagnostic) {
        if self.broken_lines.contains(&self.lines.line(byte)) {
            return;
        }
        self.found.borrow_mut().push(ProblemAt {
            byte,
            severity,
            message: diagnostic.message,
            suggestion: diagnostic.suggestion,
        });
    }
}

/// A table, and the keys that the reader has asked for.
pub struct Table<'d> {
    /// `None` if the file does not contain the table.
    entries: Option<&'d DeTable<'d>>,
    notes: &'d Notes<'d>,
    /// The byte at which the table begins.
    start: usize,
    /// The name as in the file, such as `[fleet]`; empty for the document itself.
    name: String,
    known: Vec<&'static str>,
    /// Valid keys that are not supported yet or belong to another table.
    announced: Vec<&'static str>,
    /// Required keys that are missing.
    missing: Vec<(&'static str, Diagnostic)>,
}

impl<'d> Table<'d> {
    const fn new(
        entries: Option<&'d DeTable<'d>>,
        notes: &'d Notes<'d>,
        start: usize,
        name: String,
    ) -> Self {
        Self {
            entries,
            notes,
            start,
            name,
            known: Vec::new(),
            announced: Vec::new(),
            missing: Vec::new(),
        }
    }

    /// Returns the text of the whole document.
    pub(super) fn document_text(&self) -> &str {
        self.notes.lines.text()
    }

    /// Returns the value of an optional key.
    pub fn optional(&mut self, key: &'static str) -> Option<Value<'d>> {
        if !self.known.contains(&key) {
            self.known.push(key);
        }
        self.find(key)
    }

    /// Returns the result of `read` for an optional key: `Some(None)` if the key is absent, and `None`
    /// if its value is invalid. With a default in its place, there would be errors about values that
    /// the author did not write.
    pub fn optional_as<T>(
        &mut self,
        key: &'static str,
        read: impl FnOnce(Value<'d>) -> Option<T>,
    ) -> Option<Option<T>> {
        match self.optional(key) {
            Some(value) => read(value).map(Some),
            None => Some(None),
        }
    }

    fn find(&self, key: &'static str) -> Option<Value<'d>> {
        let (spelt, value) = self.entries?.get_key_value(key)?;
        Some(Value {
            key,
            key_start: spelt.span().start,
            table_start: self.start,
            value,
            notes: self.notes,
        })
    }

    /// Returns the value of a required key. If it is missing, [`Table::finish`] reports it with an example.
    pub fn required(&mut self, key: &'static str, example: &str) -> Option<Value<'d>> {
        let value = self.optional(key);
        // A key that the parser lost to a syntax error is not missing.
        if value.is_none() && self.notes.broken_lines.is_empty() {
            let place = match self.name.as_str() {
                "" => "the file".to_string(),
                name => name.to_string(),
            };
            let diagnostic = Diagnostic::new(format!("{place} has no `{key}`"));
            let diagnostic = diagnostic.suggest(format!("add `{key} = {example}`"));
            self.missing.push((key, diagnostic));
        }
        value
    }

    /// Reports keys that are not supported yet.
    pub fn not_supported_yet(&mut self, keys: &[&'static str]) {
        for key in keys {
            self.announced.push(key);
            if let Some(value) = self.find(key) {
                value.key_error(
                    Diagnostic::new(format!("`{key}` is not supported yet")).suggest("remove it"),
                );
            }
        }
    }

    /// Reports keys that belong to another table, with the name of that table.
    pub fn misplaced(&mut self, keys: &[(&'static str, &str)]) {
        for (key, place) in keys {
            self.announced.push(key);
            if let Some(value) = self.find(key) {
                let here = match self.name.as_str() {
                    "" => "outside every table".to_string(),
                    name => format!("in {name}"),
                };
                value.key_error(
                    Diagnostic::new(format!("`{key}` does not belong {here}"))
                        .suggest(format!("write it in {place}")),
                );
            }
        }
    }

    /// Returns the table of an optional key.
    pub fn table(&mut self, key: &'static str) -> Option<Table<'d>> {
        self.optional(key)?.table()
    }

    /// Returns the table of a key, or an empty table if the key is absent; `None` if the value is not a
    /// table.
    pub fn table_or_empty(&mut self, key: &'static str) -> Option<Table<'d>> {
        match self.optional(key) {
            Some(value) => value.table(),
            None => Some(Self::new(None, self.notes, self.start, format!("[{key}]"))),
        }
    }

    /// Returns the tables of an optional `[[key]]`; `None` if the value is something else.
    pub fn tables(&mut self, key: &'static str) -> Option<Vec<Table<'d>>> {
        let Some(value) = self.optional(key) else {
            return Some(Vec::new());
        };
        let DeValue::Array(elements) = value.value.get_ref() else {
            value.error(
                Diagnostic::new(format!(
                    "`{key}` is a {}, expected one table or more",
                    kind(value.value.get_ref())
                ))
                .suggest(format!("write `[[{key}]]` above each")),
            );
            return None;
        };
        let name = format!("[[{key}]]");
        let tables = elements
            .iter()
            .filter_map(|element| value.sibling(element).table_named(&name));
        Some(tables.collect())
    }

    /// Returns false after syntax errors, since keys may have been lost.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.notes.broken_lines.is_empty()
    }

    /// Adds an error at the beginning of the table.
    pub fn error(&self, diagnostic: Diagnostic) {
        self.notes.note(self.start, Severity::Error, diagnostic);
    }

    /// Adds a warning at the beginning of the table.
    pub fn warning(&self, diagnostic: Diagnostic) {
        self.notes.note(self.start, Severity::Warning, diagnostic);
    }

    /// Reports unknown keys and missing keys, except for a missing key that is a misspelt unknown one.
    pub fn finish(self) {
        self.finish_with(|_| None);
    }

    /// Like [`Self::finish`]. `advise` may have better advice for an unknown key than a list of the known ones.
    pub fn finish_with(self, advise: fn(&str) -> Option<String>) {
        let keys = || self.known.iter().chain(&self.announced).copied();
        let mut meant_keys = Vec::new();
        for key in self.entries.iter().flat_map(|entries| entries.keys()) {
            let word = key.get_ref().as_ref();
            if keys().any(|key| key == word) {
                continue;
            }
            let place = match self.name.as_str() {
                "" => String::new(),
                name => format!(" in {name}"),
            };
            let (quote, shown) = (self.notes.quote, word.escape_debug());
            let diagnostic = Diagnostic::new(format!("unknown key {quote}{shown}{quote}{place}"));
            if let Some(advice) = advise(word) {
                self.notes.note(
                    key.span().start,
                    Severity::Error,
                    diagnostic.suggest(advice),
                );
                continue;
            }
            let meant = closest(word, keys());
            meant_keys.extend(meant);
            let diagnostic = match meant {
                Some(meant) => diagnostic.suggest(format!("did you mean {quote}{meant}{quote}?")),
                None => diagnostic.suggest(format!("known here: {}", self.known.join(", "))),
            };
            self.notes
                .note(key.span().start, Severity::Error, diagnostic);
        }
        for (key, diagnostic) in self.missing {
            if !meant_keys.contains(&key) {
                self.notes.note(self.start, Severity::Error, diagnostic);
            }
        }
    }
}

/// A value of a document with its key.
#[derive(Clone)]
pub struct Value<'d> {
    pub(super) key: &'static str,
    key_start: usize,
    /// The byte at which the table of the key begins.
    table_start: usize,
    pub(super) value: &'d Spanned<DeValue<'d>>,
    notes: &'d Notes<'d>,
}

impl<'d> Value<'d> {
    /// Returns the key of the value.
    #[must_use]
    pub const fn key(&self) -> &'static str {
        self.key
    }

    /// Returns the value as a table.
    #[must_use]
    pub fn table(&self) -> Option<Table<'d>> {
        self.table_named(&format!("[{}]", self.key))
    }

    /// Returns true if the value is an integer, for keys that accept a number or a string.
    #[must_use]
    pub fn is_integer(&self) -> bool {
        self.value.get_ref().is_integer()
    }

    /// Returns true if the value is a number, whole or not.
    #[must_use]
    pub fn is_number(&self) -> bool {
        matches!(
            self.value.get_ref(),
            DeValue::Integer(_) | DeValue::Float(_)
        )
    }

    /// Returns true if the value is a string.
    #[must_use]
    pub fn is_string(&self) -> bool {
        self.value.get_ref().is_str()
    }

    /// Returns true if the value is a list, for keys that accept one value or several.
    #[must_use]
    pub fn is_list(&self) -> bool {
        self.value.get_ref().is_array()
    }

    /// Returns true if the value is `[]`.
    pub(super) fn is_empty_list(&self) -> bool {
        self.is_list() && self.length() == 0
    }

    /// Returns the number of elements of a list, and 0 for anything else.
    #[must_use]
    pub fn length(&self) -> usize {
        self.value.get_ref().as_array().map_or(0, |list| list.len())
    }

    /// Adds an error at the value.
    pub fn error(&self, diagnostic: Diagnostic) {
        self.remark(Severity::Error, diagnostic);
    }

    /// Adds a warning at the value.
    pub fn warning(&self, diagnostic: Diagnostic) {
        self.remark(Severity::Warning, diagnostic);
    }

    /// Adds a problem with this severity at the value.
    pub fn remark(&self, severity: Severity, diagnostic: Diagnostic) {
        self.notes
            .note(self.value.span().start, severity, diagnostic);
    }

    /// Returns true if the document has an error anywhere.
    pub(super) fn is_among_errors(&self) -> bool {
        let found = self.notes.found.borrow();
        found.iter().any(|found| found.severity == Severity::Error)
    }

    /// Adds an error at the key.
    pub fn key_error(&self, diagnostic: Diagnostic) {
        self.notes.note(self.key_start, Severity::Error, diagnostic);
    }

    /// Records that hosts below this [level](crate::LANGUAGE_LEVEL) reject `what`. Only keys that the last release
    /// lacks call it.
    pub fn needs(&self, level: u32, what: &str) {
        let mut need = self.notes.need.borrow_mut();
        if need.as_ref().is_none_or(|need| need.level < level) {
            *need = Some(Need {
                level,
                what: what.to_owned(),
            });
        }
    }

    /// Returns the absolute path of a prefix list.
    pub(super) fn list_path(&self) -> Option<String> {
        let path = self.parsed(|text| {
            if text.starts_with('/') {
                return Ok(text.to_owned());
            }
            let found = text.escape_debug();
            Err(Diagnostic::new(format!(
                "`{}` is \"{found}\", which is not an absolute path",
                self.key
            ))
            .suggest("write it like \"/etc/weir/prefixes.txt\": each host reads its own copy"))
        })?;
        let mut lists = self.notes.lists.borrow_mut();
        lists.entry(path.clone()).or_insert(self.value.span().start);
        Some(path)
    }

    /// Returns the line of the value, starting at 1.
    #[must_use]
    pub fn line(&self) -> u32 {
        self.notes.lines.line(self.value.span().start)
    }

    fn table_named(&self, name: &str) -> Option<Table<'d>> {
        let Some(entries) = self.value.get_ref().as_table() else {
            let diagnostic = self.wrong_type("a table, like { … }");
            self.error(match self.value.get_ref() {
                DeValue::Boolean(true) => {
                    diagnostic.suggest(format!("begin with `{} = {{}}`", self.key))
                }
                DeValue::Boolean(false) => diagnostic.suggest("remove the key"),
                _ => diagnostic,
            });
            return None;
        };
        let start = self.value.span().start;
        Some(Table::new(
            Some(entries),
            self.notes,
            start,
            name.to_string(),
        ))
    }

    /// Returns the text of the value in the file.
    pub(super) fn written(&self) -> &'d str {
        &self.notes.lines.text()[self.value.span()]
    }

    /// Replaces the value by `text` in the stored document. It has the same meaning.
    pub(super) fn store(&self, text: &str) {
        let bytes = self.value.span();
        self.notes.rewrites.replace(bytes, text.to_string());
    }

    /// Replaces the value by a string without characters to escape.
    pub(super) fn store_string(&self, text: &str) {
        self.store(&format!("\"{text}\""));
    }

    /// Replaces the value by a list with this element in the stored document.
    pub(super) fn store_as_list(&self) {
        let Range { start, end } = self.value.span();
        let rewrites = &self.notes.rewrites;
        rewrites.replace(start..start, "[".to_string());
        rewrites.replace(end..end, "]".to_string());
    }

    /// Inserts another key before this one in the stored document.
    pub(super) fn store_before(&self, key: &str, value: &str) {
        let text = self.notes.lines.text();
        let is_inline = text[self.table_start..].starts_with('{');
        let line = (!is_inline).then(|| text[..self.key_start].rsplit('\n').next());
        let indentation = line.flatten().unwrap_or_default();
        let separator = if is_inline { ", " } else { "\n" };
        let addition = format!("{key} = \"{value}\"{separator}{indentation}");
        let rewrites = &self.notes.rewrites;
        rewrites.replace(self.key_start..self.key_start, addition);
    }

    /// Returns true if defaults have to be written into the stored document.
    pub(super) fn is_draft(&self) -> bool {
        self.notes.is_draft
    }

    /// Returns an element of this value, with the same key.
    pub(super) fn sibling(&self, element: &'d Spanned<DeValue<'d>>) -> Self {
        Self {
            value: element,
            ..self.clone()
        }
    }

    /// Reports a value of the wrong type.
    pub fn expected(&self, expected: &str) {
        self.error(self.wrong_type(expected));
    }

    pub(super) fn wrong_type(&self, expected: &str) -> Diagnostic {
        Diagnostic::new(format!(
            "`{}` is a {}, expected {expected}",
            self.key,
            kind(self.value.get_ref())
        ))
    }
}

impl fmt::Debug for Value<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} = {:?}", self.key, self.value.get_ref())
    }
}

fn kind(value: &DeValue<'_>) -> &'static str {
    match value {
        DeValue::String(_) => "string",
        DeValue::Integer(_) => "whole number",
        DeValue::Float(_) => "decimal number",
        DeValue::Boolean(_) => "boolean",
        DeValue::Datetime(_) => "date",
        DeValue::Array(_) => "list",
        DeValue::Table(_) => "table",
    }
}
