//! Facts that a limit needs and a log lacks.

use std::fmt;

use weir_model::requests::Per;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Gap {
    /// The text of this header, for `only` or `except`.
    Header(String),
    /// The hash of this part of `per`.
    Value(Per),
    /// The user, which older gates do not log.
    User,
    /// The status of the service, for `count`.
    Status,
    /// The cost of the response.
    Cost,
}

impl Gap {
    /// Returns the name for scripts.
    pub(super) const fn reason(&self) -> &'static str {
        match self {
            Self::Header(_) => "no_header",
            Self::Value(_) | Self::User => "no_value",
            Self::Status => "no_status",
            Self::Cost => "no_cost",
        }
    }
}

/// Formats the cause, the treatment of the requests, and the remedy.
impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Header(name) => write!(
                f,
                "a log does not have the header {name}, so they were left out"
            ),
            Self::Value(part) => write!(
                f,
                "no limit in force counted them by {part}, so they were left out"
            ),
            Self::User => {
                f.write_str("an older gate logged them without their user, so they were left out")
            }
            Self::Status => f.write_str(
                "the gate refused them, so the service's status is unknown and they were charged",
            ),
            Self::Cost => {
                f.write_str("the log has no cost for them, so each was charged the reserve, or 1")
            }
        }?;
        f.write_str("; a gate can try the limit with `mode = \"shadow\"`")
    }
}
