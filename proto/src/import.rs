//! The bounds of an import of API keys or overrides, its division into messages, and its checked conversions.

use std::{iter::once, mem::take};

use prost::Message;
use thiserror::Error;
use weir_model::requests::{ImportReport, ImportedKey, ImportedOverride, MAX_IMPORT_ENTRIES};

use crate::{
    WireError,
    admin::v1::{self, ImportRequest},
    backup::groups,
};

/// Maximum size of an import. A larger one is refused.
pub const MAX_IMPORT_BYTES: usize = 128 << 20;

/// The reason why parts do not form an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ImportError {
    /// A bound is exceeded.
    #[error("an import has at most {MAX_IMPORT_ENTRIES} entries and {} MiB", MAX_IMPORT_BYTES >> 20)]
    TooLarge,
    /// The stream has ended early.
    #[error("the transfer of the import was interrupted")]
    Incomplete,
    /// It has both kinds of entries.
    #[error("an import has either API keys or overrides")]
    Mixed,
}

impl ImportRequest {
    /// Returns the number of its entries.
    #[must_use]
    pub const fn entries(&self) -> usize {
        self.keys.len() + self.overrides.len()
    }

    /// Divides a whole import into parts.
    #[must_use]
    pub fn into_parts(mut self) -> Vec<Self> {
        self.total = self.entries() as u64;
        let keys = groups(take(&mut self.keys), Message::encoded_len).into_iter();
        let overrides = groups(take(&mut self.overrides), Message::encoded_len).into_iter();
        once(self)
            .chain(keys.map(|keys| Self {
                keys,
                ..Self::default()
            }))
            .chain(overrides.map(|overrides| Self {
                overrides,
                ..Self::default()
            }))
            .collect()
    }

    /// Returns its keys.
    ///
    /// # Errors
    ///
    /// If one has no hash.
    pub fn into_keys(self) -> Result<Vec<ImportedKey>, WireError> {
        let convert = |entry: v1::ImportedKey| {
            Ok(ImportedKey {
                key: entry.key.unwrap_or_default().try_into()?,
                has_relative_end: entry.has_relative_end,
            })
        };
        self.keys.into_iter().map(convert).collect()
    }

    /// Returns its overrides. An entry without content has no setting, and is refused for that.
    pub fn requested_overrides(&mut self) -> impl Iterator<Item = ImportedOverride<'_>> {
        let author = self.author.as_ref().map_or("", |author| &author.name);
        self.overrides
            .iter_mut()
            .map(move |entry| ImportedOverride {
                requested: entry.content.get_or_insert_default().requested(author),
                kind: entry.kind.as_deref(),
            })
    }
}

impl From<ImportReport> for v1::ImportReply {
    fn from(report: ImportReport) -> Self {
        let problem = |(position, message)| v1::ImportProblem { position, message };
        Self {
            added: report.added,
            replaced: report.replaced,
            unchanged: report.unchanged,
            skipped: report.skipped,
            wrong: report.wrong,
            problems: report.problems.into_iter().map(problem).collect(),
            warnings: report.warnings,
        }
    }
}

/// The parts of an import that have arrived.
#[derive(Debug, Default)]
pub struct Assembly {
    whole: Option<ImportRequest>,
    bytes: usize,
}

impl Assembly {
    /// Adds the next part.
    ///
    /// # Errors
    ///
    /// [`ImportError::TooLarge`] or [`ImportError::Mixed`].
    pub fn add(&mut self, part: ImportRequest) -> Result<(), ImportError> {
        self.bytes += part.encoded_len();
        let whole = match &mut self.whole {
            Some(whole) => {
                whole.keys.extend(part.keys);
                whole.overrides.extend(part.overrides);
                whole
            }
            none => none.insert(part),
        };
        if self.bytes > MAX_IMPORT_BYTES || whole.entries() > MAX_IMPORT_ENTRIES {
            return Err(ImportError::TooLarge);
        }
        if !whole.keys.is_empty() && !whole.overrides.is_empty() {
            return Err(ImportError::Mixed);
        }
        Ok(())
    }

    /// Returns the whole import.
    ///
    /// # Errors
    ///
    /// [`ImportError::Incomplete`].
    pub fn finish(self) -> Result<ImportRequest, ImportError> {
        self.whole
            .filter(|whole| whole.entries() as u64 == whole.total)
            .ok_or(ImportError::Incomplete)
    }
}
