//! The ids of the API keys that were revoked last, which an import skips.

use alloc::{collections::BTreeSet, string::String, vec::Vec};

use thiserror::Error;

use super::key::{ApiKey, ID_BYTES, MAX_KEYS, hex, unhex};

/// Maximum number of revoked keys that are remembered. Each further one displaces the oldest.
pub const MAX_REVOKED_KEYS: usize = MAX_KEYS;

/// Different ids, the oldest first. A key that is stored again keeps its entry, which has no effect meanwhile.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RevokedKeys(Vec<[u8; ID_BYTES]>);

/// The number of a line that is not an id. The message does not quote it, since it may be a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("line {0} is not the id of a key, which has 12 hexadecimal digits; correct or remove it")]
pub struct NotAnId(pub usize);

impl RevokedKeys {
    /// Returns the list of these ids, without texts that are no ids.
    pub fn of_ids(ids: impl IntoIterator<Item: AsRef<str>>) -> Self {
        Self::bounded(
            ids.into_iter()
                .filter_map(|id| unhex(id.as_ref()))
                .collect(),
        )
    }

    /// Reverses [`Self::as_bytes`]. It ignores an incomplete id at the end.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self::bounded(bytes.as_chunks().0.to_vec())
    }

    /// Reverses [`Self::to_lines`]. It ignores empty lines, and blanks around an id.
    ///
    /// # Errors
    ///
    /// The first other line.
    pub fn from_lines(text: &str) -> Result<Self, NotAnId> {
        let lines = (1..).zip(text.lines().map(str::trim));
        let filled = lines.filter(|(_, line)| !line.is_empty());
        let ids = filled.map(|(number, line)| unhex(line).ok_or(NotAnId(number)));
        Ok(Self::bounded(ids.collect::<Result<_, _>>()?))
    }

    /// Returns the ids without separators. The longest list fits into one znode in this form.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_flattened()
    }

    /// Returns a line for each id.
    #[must_use]
    pub fn to_lines(&self) -> String {
        self.0.iter().map(|id| hex(id) + "\n").collect()
    }

    /// Returns this list followed by a newer one.
    #[must_use]
    pub fn followed_by(&self, newer: &Self) -> Self {
        Self::bounded([&self.0[..], &newer.0].concat())
    }

    /// Returns a fast test that is true for the listed keys.
    pub fn matcher(&self) -> impl Fn(&ApiKey) -> bool {
        let ids = BTreeSet::from_iter(self.0.iter().map(|id| &id[..]));
        move |key| ids.contains(&key.hash[..ID_BYTES])
    }

    /// Keeps the last occurrence of each id, and the newest ids.
    fn bounded(mut ids: Vec<[u8; ID_BYTES]>) -> Self {
        let mut seen = BTreeSet::new();
        ids.reverse();
        ids.retain(|id| seen.len() < MAX_REVOKED_KEYS && seen.insert(*id));
        ids.reverse();
        Self(ids)
    }
}
