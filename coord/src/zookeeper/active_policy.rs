//! The record `policy/current`: the active version, the previous one and the next one.

use serde::{Deserialize, Serialize};
use weir_coord_core::{
    record::PolicyRecord,
    revision::{DocumentState, Next},
    trial::Trial,
};
use weir_model::PolicyVersion;

use super::link::parse;

/// The active version and its neighbours.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActivePolicy {
    /// The active version; 0 is none.
    pub version: PolicyVersion,
    /// The version that was active before; 0 is none.
    pub before: PolicyVersion,
    /// A version that becomes active as soon as nodes have prepared it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Next>,
    /// Number of members for which every policy that a member may enforce has
    /// [room](PolicyRecord::places).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub places: Option<u32>,
}

impl ActivePolicy {
    /// Parses the content of `policy/current`.
    ///
    /// # Errors
    ///
    /// The reason why the content is invalid.
    pub(super) fn parse(data: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Stored {
            /// Written before the first change, or by hand.
            Version(PolicyVersion),
            Both(ActivePolicy),
        }
        Ok(match parse(data)? {
            Stored::Version(version) => Self {
                version,
                before: PolicyVersion(0),
                next: None,
                places: None,
            },
            Stored::Both(in_force) => in_force,
        })
    }

    /// Returns the state of the limits. Their trial has a znode of its own.
    pub(super) const fn with_trial(self, trial: Option<Trial>) -> DocumentState {
        DocumentState {
            version: self.version,
            before: self.before,
            trial,
            next: self.next,
        }
    }

    /// Returns the part that a leader needs.
    pub(super) const fn record(self) -> PolicyRecord {
        PolicyRecord {
            version: self.version,
            places: self.places,
        }
    }
}
