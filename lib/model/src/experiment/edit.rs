//! The changes that an arm makes to the documents in force.

use alloc::{collections::BTreeMap, string::String};

use serde::{Deserialize, Serialize};

/// The keys of an entry such as a `[[limit]]`, each with its value in TOML.
pub type Keys = BTreeMap<String, String>;

/// A kind of entry in one of the two documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Section {
    /// A `[[limit]]` of the limits file.
    PacketLimit,
    /// A `[[limit]]` of the requests file.
    RequestLimit,
    /// A `[[route]]`.
    Route,
    /// A `[[service]]`.
    Service,
    /// A `[[flag]]`.
    Flag,
}

impl Section {
    /// Returns the name of its tables in the file.
    #[must_use]
    pub const fn table(self) -> &'static str {
        match self {
            Self::PacketLimit | Self::RequestLimit => "limit",
            Self::Route => "route",
            Self::Service => "service",
            Self::Flag => "flag",
        }
    }

    /// Returns true for the limits file, and false for the requests file.
    #[must_use]
    pub const fn is_for_packets(self) -> bool {
        matches!(self, Self::PacketLimit)
    }
}

/// The replacement of one entry. It holds for every version of the document in which the entry is `before`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit {
    /// The kind of the entry.
    pub section: Section,
    /// The name of the entry.
    pub name: String,
    /// The entry in force at the start; `None` if the arm adds it.
    pub before: Option<Keys>,
    /// The entry in the arm; `None` if the arm removes it.
    pub after: Option<Keys>,
}

impl Edit {
    /// Returns true if both edits replace the same entry.
    #[must_use]
    pub fn is_for_entry_of(&self, other: &Self) -> bool {
        self.section == other.section && self.name == other.name
    }
}
