//! Conversion of single values. Common spellings are accepted, and the stored document gets the
//! [plain one](crate::rewrite).

use std::ops::RangeInclusive;

use toml::de::DeValue;

use crate::{document::Value, number::whole, problem::Diagnostic, suggest::closest};

/// The meaning of a text, and its spelling.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reading<T> {
    /// The meaning.
    pub meaning: T,
    /// The spelling in the stored document.
    pub wording: Wording,
    /// A warning, if the author may have meant something else.
    pub warning: Option<Diagnostic>,
}

impl<T> Reading<T> {
    /// Returns an unambiguous meaning in a plain spelling.
    pub const fn plain(meaning: T) -> Self {
        Self {
            meaning,
            wording: Wording::Plain,
            warning: None,
        }
    }
}

/// The spelling of a text in the stored document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wording {
    /// The text is stored as it is.
    Plain,
    /// This equivalent text is stored.
    Other(String),
}

/// The meaning of a key's value, with its position.
pub(super) struct ParsedValue<'d, T> {
    pub(super) meaning: T,
    pub(super) value: Value<'d>,
}

impl<'d> Value<'d> {
    /// Returns the text of a string.
    #[must_use]
    pub fn string(&self) -> Option<&'d str> {
        let string = self.value.get_ref().as_str();
        if string.is_none() {
            let diagnostic = self.wrong_type("a string");
            self.error(match self.value.get_ref() {
                DeValue::Array(_) => diagnostic.suggest("write one string, without the brackets"),
                DeValue::Table(_) | DeValue::Boolean(_) => {
                    diagnostic.suggest("write its value in quotation marks, or remove the key")
                }
                _ => diagnostic.suggest(format!("write \"{}\"", self.written())),
            });
        }
        string
    }

    /// Returns the result of `read` for a string, or reports its error.
    pub fn parsed<T>(&self, read: impl FnOnce(&'d str) -> Result<T, Diagnostic>) -> Option<T> {
        // Quotation marks are the right advice for a number only if they would make it valid.
        let text = if self.is_number() {
            self.written()
        } else {
            self.string()?
        };
        match read(text) {
            Ok(value) => self.string().map(|_| value),
            Err(diagnostic) => {
                self.error(diagnostic);
                None
            }
        }
    }

    /// Returns the amount that `read` finds in a string. A bare number, time or boolean is also passed to `read`,
    /// whose error names the right spelling.
    pub fn amount<T>(
        &self,
        read: impl FnOnce(&str) -> Result<Reading<T>, Diagnostic>,
    ) -> Option<T> {
        let read = match self.value.get_ref() {
            DeValue::Integer(number) => read(number.as_str()),
            DeValue::Float(number) => read(number.as_str()),
            DeValue::Datetime(_) | DeValue::Boolean(_) => read(self.written()),
            _ => read(self.string()?),
        };
        match read {
            Ok(Reading {
                meaning,
                wording,
                warning,
            }) => {
                if let Some(warning) = warning {
                    self.warning(warning);
                }
                if let Wording::Other(words) = wording {
                    self.store_string(&words);
                }
                Some(meaning)
            }
            Err(diagnostic) => {
                self.error(diagnostic);
                None
            }
        }
    }

    /// Returns the meaning of a string that must be one of `words`, ignoring case.
    pub fn one_of<T: Copy>(&self, words: &[(&str, T)]) -> Option<T> {
        let known = || Vec::from_iter(words.iter().map(|(word, _)| *word));
        let Some(found) = self.value.get_ref().as_str() else {
            self.expected(&alternatives(&known()));
            return None;
        };
        let same = |(word, _): &&(&str, T)| word.eq_ignore_ascii_case(found.trim());
        if let Some((word, meaning)) = words.iter().find(same) {
            if *word != found {
                self.store_string(word);
            }
            return Some(*meaning);
        }
        let known = known();
        let diagnostic = Diagnostic::new(format!(
            "`{}` is \"{}\", expected {}",
            self.key,
            found.escape_debug(),
            alternatives(&known)
        ));
        let parts = found.split(|letter: char| !letter.is_alphanumeric());
        let named = parts.filter(|part| known.iter().any(|word| word.eq_ignore_ascii_case(part)));
        self.error(match closest(found, known.iter().copied()) {
            _ if named.count() > 1 => diagnostic.suggest("write one of them, and a limit for each"),
            Some(meant) => diagnostic.suggest(format!("did you mean \"{meant}\"?")),
            None => diagnostic,
        });
        None
    }

    /// Returns an integer within bounds.
    #[must_use]
    pub fn integer(&self, bounds: RangeInclusive<u64>) -> Option<u64> {
        let expected = match (bounds.start(), bounds.end()) {
            (least, most) if least == most => format!("{least}"),
            (least, most) => format!("{least} to {most}"),
        };
        let (found, number) = match self.value.get_ref() {
            DeValue::Integer(found) => {
                let number = u64::from_str_radix(found.as_str(), found.radix());
                (found.to_string(), number.ok())
            }
            // Templates may write 1048576 as 1.048576e+06, or in quotation marks.
            DeValue::Float(_) | DeValue::String(_) => {
                let text = self.written().trim_matches(['"', '\'']);
                let Ok(number) = whole(text) else {
                    self.expected(&format!("the number {expected}"));
                    return None;
                };
                self.store(&number.to_string());
                (number.to_string(), Some(number))
            }
            _ => {
                self.expected(&format!("the number {expected}"));
                return None;
            }
        };
        let within = number.filter(|number| bounds.contains(number));
        if within.is_none() {
            self.error(Diagnostic::new(format!(
                "`{}` is {found}, expected {expected}",
                self.key
            )));
        }
        within
    }

    /// Returns a boolean.
    #[must_use]
    pub fn boolean(&self) -> Option<bool> {
        let found = self.value.get_ref();
        let in_string = found.as_str().and_then(|text| {
            let words = [("true", true), ("false", false)];
            let mut words = words.into_iter();
            words.find(|(word, _)| word.eq_ignore_ascii_case(text.trim()))
        });
        if let Some((word, meaning)) = in_string {
            self.store(word);
            return Some(meaning);
        }
        let boolean = found.as_bool();
        if boolean.is_none() {
            self.expected("true or false");
        }
        boolean
    }

    /// Returns the elements of a list of at most `most`. A single value counts as a list of one element.
    #[must_use]
    pub fn list(&self, most: usize) -> Option<Vec<Value<'d>>> {
        let Some(elements) = self.value.get_ref().as_array() else {
            self.store_as_list();
            return Some(Vec::from([self.clone()]));
        };
        let values = || elements.iter().map(|element| self.sibling(element));
        self.has_at_most(elements.len(), most)
            .then(|| values().collect())
    }

    /// Returns the entries of a table whose keys the author chooses, if there are at most `most`.
    pub(super) fn entries(&self, most: usize) -> Option<Vec<(&'d str, Self)>> {
        let Some(entries) = self.value.get_ref().as_table() else {
            self.expected("a table, like { … }");
            return None;
        };
        let values = entries.iter();
        let values = values.map(|(key, value)| (key.get_ref().as_ref(), self.sibling(value)));
        self.has_at_most(entries.len(), most)
            .then(|| values.collect())
    }

    /// Reports an error unless the number of entries is within its bound.
    fn has_at_most(&self, found: usize, most: usize) -> bool {
        if found > most {
            let key = self.key;
            self.error(Diagnostic::new(format!(
                "`{key}` has {found} entries, expected at most {most}"
            )));
        }
        found <= most
    }
}

/// Formats words as `"a", "b" or "c"`.
fn alternatives(words: &[&str]) -> String {
    let quoted: Vec<String> = words.iter().map(|word| format!("\"{word}\"")).collect();
    match quoted.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, rest)) => format!("{} or {last}", rest.join(", ")),
        None => String::new(),
    }
}
