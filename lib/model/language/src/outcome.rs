//! The result of reading a file: its content, its problems and what it refers to.

use crate::problem::{Problem, Severity};

/// The result of reading a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome<T> {
    /// The content of the file; `None` if a problem is an error.
    pub value: Option<T>,
    /// Errors and warnings, in the order of the file.
    pub problems: Vec<Problem>,
    /// The key or value that needs the highest level; `None` if the last release can read the text.
    pub need: Option<Need>,
    /// The prefix lists that the text names, each once.
    pub lists: Vec<NamedList>,
}

/// A key or value that the last release rejects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Need {
    /// The lowest [`LANGUAGE_LEVEL`](crate::LANGUAGE_LEVEL) that can read it.
    pub level: u32,
    /// Its description for messages, such as "`except`".
    pub what: String,
}

impl<T> Outcome<T> {
    /// Returns the value, or the problems that are errors.
    ///
    /// # Errors
    ///
    /// Returns at least one error, in the order of the file. Warnings are left out.
    pub fn into_result(self) -> Result<T, Vec<Problem>> {
        let Self {
            value, problems, ..
        } = self;
        value.ok_or_else(|| {
            problems
                .into_iter()
                .filter(|problem| problem.severity == Severity::Error)
                .collect()
        })
    }
}

/// A prefix list that a limits file names, with the position of its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedList {
    /// The absolute path.
    pub path: String,
    /// The line in the limits file, starting at 1.
    pub line: u32,
    /// The column, starting at 1.
    pub column: u32,
}
