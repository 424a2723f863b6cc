//! Problems in a file, with their positions.

use std::fmt;

/// The severity of a [`Problem`]. Errors sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// The file cannot be used.
    Error,
    /// The file can be used, but probably has an unintended meaning.
    Warning,
    /// The file can be used, but a consequence is easily missed.
    Note,
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Error => "error",
            Self::Warning => "warning",
            Self::Note => "note",
        })
    }
}

/// A problem in a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Problem {
    /// The line, starting at 1.
    pub line: u32,
    /// The column in characters, starting at 1.
    pub column: u32,
    /// The severity.
    pub severity: Severity,
    /// The value found, and the expected one.
    pub message: String,
    /// A suggestion for the user.
    pub suggestion: Option<String>,
}

impl Problem {
    /// Returns the most telling of a file's errors, for people who may not see the file. It leaves out advice that could
    /// repeat a line with a secret.
    #[must_use]
    pub fn summary(errors: &[Self]) -> String {
        // A misspelt key also causes errors before its own line.
        let is_misspelling = |error: &&Self| {
            error
                .suggestion
                .as_ref()
                .is_some_and(|advice| advice.starts_with("did you mean"))
        };
        let first = || {
            Some(Self {
                suggestion: None,
                ..errors.first()?.clone()
            })
        };
        let shown = errors.iter().find(is_misspelling).cloned().or_else(first);
        shown
            .map(|error| format!("{error} (`weir check` lists all errors, with advice)"))
            .unwrap_or_default()
    }
}

impl fmt::Display for Problem {
    /// Formats the problem as `LINE:COLUMN: error: MESSAGE; SUGGESTION`, on one line. The caller
    /// adds the file's name and a colon in front.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            line,
            column,
            severity,
            message,
            suggestion,
        } = self;
        write!(f, "{line}:{column}: {severity}: {message}")?;
        match suggestion {
            Some(suggestion) => write!(f, "; {suggestion}"),
            None => Ok(()),
        }
    }
}

/// A [`Problem`] without a position, as returned by functions that read a single value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    /// The value found, and the expected one.
    pub message: String,
    /// A suggestion for the user.
    pub suggestion: Option<String>,
}

impl Diagnostic {
    /// Creates a message without a suggestion.
    pub fn new(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            suggestion: None,
        }
    }

    /// Adds a suggestion.
    #[must_use]
    pub fn suggest(mut self, suggestion: impl Into<String>) -> Self {
        self.suggestion = Some(suggestion.into());
        self
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        match &self.suggestion {
            Some(suggestion) => write!(f, "; {suggestion}"),
            None => Ok(()),
        }
    }
}
