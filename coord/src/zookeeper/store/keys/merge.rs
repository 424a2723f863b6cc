//! The keys after a loss of data, if some were changed before a host with the lost state arrived.
//!
//! The directory's [`History`] names the keys of each small change. For a large one, the ids of revoked keys tell
//! additions from revocations. In doubt a key that was ever revoked is not accepted.

use weir_model::requests::{ApiKey, RevokedKeys};

use super::{set::KeySet, writes::Wanted};
use crate::zookeeper::table::{
    History,
    history::{MAX_MARKS, Mark, Write, mark_of_id},
};

/// Maximum number of changes in the history. The oldest is dropped, and copies from before it count as outdated.
const MAX_CHANGES: usize = 128;
/// Maximum number of keys that the history names for one change. A larger one has the mark of [`UNNAMED`] instead.
const MAX_NAMED_KEYS: usize = MAX_MARKS / MAX_CHANGES;
/// The id that stands for the keys of a large change. It must never change, since its mark is stored.
const UNNAMED: &str = "*";

/// Returns the marks of a change.
pub(super) fn marks_of(wanted: &Wanted) -> Vec<Mark> {
    match wanted.len() {
        ..=MAX_NAMED_KEYS => wanted.keys().map(|id| mark_of_id(id)).collect(),
        _ => vec![mark_of_id(UNNAMED)],
    }
}

/// Returns the writes to store with a change, as [`History::followed_by`] does.
pub(super) fn followed_by(history: &History, marks: Vec<Mark>, includes_ms: i64) -> Vec<Write> {
    history.followed_within(MAX_CHANGES, marks, includes_ms)
}

impl KeySet {
    /// Returns the changes that give this stored set those of a `lost` one. Its own later changes stay.
    pub(super) fn missing_from(&self, lost: &Self, revoked: &RevokedKeys) -> Wanted {
        let history = &self.directory.head.history;
        let marks = history.marks_after(lost.revision().changed_at_ms());
        let has_unnamed = marks.contains(&mark_of_id(UNNAMED));
        let is_revoked = revoked.matcher();
        let is_missing = |id: &str, wanted: Option<&ApiKey>| match self.find(id) {
            Some(stored) => !has_unnamed || is_revoked(stored),
            // The lost set may itself be older than a backup that was restored since.
            None => !wanted.is_some_and(&is_revoked),
        };
        let mut wanted = self.differences_to(lost);
        wanted.retain(|id, key| !marks.contains(&mark_of_id(id)) && is_missing(id, key.as_ref()));
        wanted
    }
}
