//! The parsers of limits files, requests files, regions files, experiments and lists. Each turns text into types of
//! the model, such as a [`Policy`], or reports all problems at once.
//!
//! [`check`] reads a limits file in three steps. `document` parses the text into tables and values
//! with their positions. `syntax` and `matching` read the keys of each `[[limit]]`, `compile` and
//! `keyed` compute its scale, budget and floor or return errors, and `policy` checks all limits
//! together. No step stops at the first problem.
//!
//! The first step, [`quantity`] and [`Problem`] are also used for other TOML files, such as the
//! [`requests`] file.
#![forbid(unsafe_code)]

pub mod calendar;
mod compile;
mod conflict;
mod defaults;
pub mod document;
pub mod experiment;
mod expiry;
mod floods;
mod headers;
pub mod host;
mod intersection;
pub mod json_lines;
mod keyed;
mod kind;
mod language;
mod list;
pub mod management;
mod matching;
mod misspelt_prefix;
mod mistake;
mod network;
mod number;
mod outcome;
mod overlap;
mod policy;
pub mod portion;
mod position;
mod problem;
pub mod quantity;
mod range;
mod reach;
mod reading;
pub mod regions;
pub mod requests;
mod revision;
mod rewrite;
pub mod splits;
mod suggest;
mod syntax;
mod terms;
mod terms_error;
mod text;
pub mod time_zone;
mod unit;
mod worldwide;

use weir_model::policy::Policy;

pub use document::{Document, Table, Value};
pub use expiry::expiry_notes;
pub use kind::FileKind;
pub use language::{
    LANGUAGE_LEVEL, LIMITS_VERSION, MAX_DESTINATION_PREFIXES, MAX_LISTS, MAX_PORT_RANGES,
    MAX_PREFIXES_PER_LIMIT, MAX_SOURCE_LISTS, MAX_SOURCE_PREFIXES, Scope,
};
pub use list::{MAX_LIST_BYTES, MAX_LIST_PREFIXES, list_entries, list_text, prefix_list};
pub use outcome::{NamedList, Need, Outcome};
pub use policy::too_short_to_forget;
pub use portion::check_with_portion;
pub use problem::{Diagnostic, Problem, Severity};
pub use suggest::closest;
pub use text::{NoText, decoded, text_of};

/// Parses a limits file.
///
/// # Errors
///
/// Returns every problem that prevents its use, in the order of the file.
pub fn parse(text: &str) -> Result<Policy, Vec<Problem>> {
    check(text).into_result()
}

impl Scope {
    /// Parses a limits file for this scope.
    ///
    /// # Errors
    ///
    /// Returns the same problems as [`parse`].
    pub fn parse(self, text: &str) -> Result<Policy, Vec<Problem>> {
        self.check(text).into_result()
    }

    /// Parses a limits file for this scope, and returns warnings too.
    #[must_use]
    pub fn check(self, text: &str) -> Outcome<Policy> {
        portion::check(self, text)
    }

    /// Parses a limits file as its author wrote it, to be applied in this scope.
    #[must_use]
    pub fn draft(self, text: &str) -> Draft {
        let document = Document::draft(text);
        let is_for_fleet = document.has("fleet");
        let (version, policy) = policy::read(document.root(), self);
        let stored = document.rewritten();
        let mut draft = Draft {
            outcome: document.finish(policy),
            document: stored.text,
            is_for_fleet,
            version,
            added_lines: stored.added_lines,
        };
        draft.limit_management_if(|policy| management::is_usually_named(policy.limits.iter()));
        draft
    }
}

/// Parses a limits file, and returns warnings too.
#[must_use]
pub fn check(text: &str) -> Outcome<Policy> {
    Scope::Fleet.check(text)
}

/// A limits file as its author wrote it, and the document that `weir apply` stores.
///
/// The stored document has plain spellings, and states the defaults that have another meaning in documents without
/// their keys. So all hosts of a fleet enforce the same policy.
#[derive(Clone, Debug)]
pub struct Draft {
    /// The content of the file. Positions refer to the author's text.
    pub outcome: Outcome<Policy>,
    /// The document to store. It keeps the author's text and comments.
    pub document: String,
    /// True if the file has a `[fleet]` table.
    pub is_for_fleet: bool,
    /// The file's `version`; 1 if it is missing or invalid.
    pub version: u64,
    /// The lines of `document` that the author did not write, starting at 1, in ascending order.
    added_lines: Vec<u32>,
}

impl Draft {
    /// Parses a limits file before its scope is known. Without a `[fleet]` table there are no
    /// messages about fleets, and the limits are those of a fleet if they are valid there.
    #[must_use]
    pub fn of(text: &str) -> Self {
        let fleet = Scope::Fleet.draft(text);
        if fleet.is_for_fleet {
            return fleet;
        }
        let mut alone = Scope::OneHost.draft(text);
        if alone.outcome.value.is_some() && fleet.outcome.value.is_some() {
            alone.outcome.value = fleet.outcome.value;
        }
        alone
    }

    /// Completes the document for a fleet with these ports of ZooKeeper and Weir, which need not be the usual ones.
    #[must_use]
    pub fn for_fleet_ports(mut self, ports: &[u16]) -> Self {
        self.limit_management_if(|policy| {
            policy
                .limits
                .iter()
                .any(|limit| management::is_named_by(limit, ports))
        });
        self
    }

    /// Makes the limits apply to the default [`management`] if they name its traffic.
    fn limit_management_if(&mut self, names_it: impl FnOnce(&Policy) -> bool) {
        if let Some(policy) = &mut self.outcome.value
            && !policy.fleet.limits_default_management
            && names_it(policy)
        {
            policy.fleet.limits_default_management = true;
            management::mark(&mut self.document);
        }
    }

    /// Returns the line in the author's file from which a line of the stored document comes.
    #[must_use]
    pub fn line_in_file(&self, stored: u32) -> u32 {
        let added = self.added_lines.partition_point(|line| *line < stored);
        stored - u32::try_from(added).unwrap_or(0)
    }
}
