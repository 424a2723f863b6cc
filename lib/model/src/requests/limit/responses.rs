//! The statuses that a limit counts, and the response with which it refuses.

use alloc::string::{String, ToString};
use core::fmt;

/// An element of `count.status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Statuses {
    /// This status.
    One(u16),
    /// All statuses with this first digit.
    Class(u16),
}

impl Statuses {
    pub(super) const fn contains(self, status: u16) -> bool {
        match self {
            Self::One(own) => status == own,
            Self::Class(digit) => status / 100 == digit,
        }
    }
}

/// Formats the element as in a file.
impl fmt::Display for Statuses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One(status) => write!(f, "{status}"),
            Self::Class(digit) => write!(f, "{digit}xx"),
        }
    }
}

/// The value of `refusal`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RefusalTemplate {
    /// The status in place of 429.
    pub status: Option<u16>,
    /// The type of `body`, in printable ASCII.
    pub content_type: String,
    /// The body in place of the gate's own, with placeholders.
    pub body: Option<String>,
}

impl RefusalTemplate {
    /// Returns the body with its placeholders filled in. Neither value needs escaping in any format.
    #[must_use]
    pub fn fill(&self, limit: &str, retry_after_seconds: u64) -> Option<String> {
        let body = self.body.as_ref()?;
        Some(
            body.replace("{limit}", limit)
                .replace("{retry_after}", &retry_after_seconds.to_string()),
        )
    }
}
