//! The entries of an import of API keys or overrides, and the result of their check.

use alloc::{string::String, vec::Vec};

use super::{ApiKey, RequestedOverride};

/// Maximum number of entries of an import: twice as many as can be stored, since some may be repeated or have ended.
/// A larger import is refused.
pub const MAX_IMPORT_ENTRIES: usize = 200_000;

/// A key to import.
#[derive(Clone, Debug)]
pub struct ImportedKey {
    /// The key, with the time of the import as that of its creation.
    pub key: ApiKey,
    /// True if its end was written as a duration, so that it differs when the import is repeated.
    pub has_relative_end: bool,
}

/// An override to import.
#[derive(Clone, Copy, Debug)]
pub struct ImportedOverride<'a> {
    /// The override.
    pub requested: RequestedOverride<'a>,
    /// The key under which its numbers were written: `rate`, `quota` or `concurrent`.
    pub kind: Option<&'a str>,
}

/// The effect of an import. One with a wrong entry has none.
#[derive(Debug, Default)]
pub struct ImportReport {
    /// The number of new entries.
    pub added: u32,
    /// The number of overrides that replace another.
    pub replaced: u32,
    /// The number of entries that are stored already, are repeated, or have ended.
    pub unchanged: u32,
    /// The positions of the keys that are left out, since they were revoked.
    pub skipped: Vec<u32>,
    /// The number of wrong entries.
    pub wrong: u32,
    /// The position and the cause of the first [`Self::MAX_PROBLEMS`] wrong entries.
    pub problems: Vec<(u32, String)>,
    /// Warnings, one line each.
    pub warnings: Vec<String>,
}

impl ImportReport {
    /// Maximum number of wrong entries that are named. Further ones are only counted.
    pub const MAX_PROBLEMS: usize = 20;

    /// Records a wrong entry.
    pub fn refuse(&mut self, position: u32, cause: String) {
        self.wrong += 1;
        if self.problems.len() < Self::MAX_PROBLEMS {
            self.problems.push((position, cause));
        }
    }
}
