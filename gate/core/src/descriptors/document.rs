//! The limits of one domain as they were written, before any check.

use alloc::{string::String, vec::Vec};
use core::num::NonZeroU32;

use thiserror::Error;
use weir_model::prefix::PrefixError;

/// A place in a file, counted from one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The line.
    pub line: usize,
    /// The column.
    pub column: usize,
}

/// A text and its place.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Located {
    /// The text; empty if it is missing.
    pub text: String,
    /// Its place, or the place where it is missing. `None` if it comes from no file.
    pub position: Option<Position>,
}

/// The content of one file, or one resource of xDS.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Document<M> {
    /// The domain.
    pub domain: Located,
    /// The first level.
    pub rules: Vec<Rule<M>>,
}

/// A descriptor of the configuration. It matches one entry of a descriptor in a request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rule<M> {
    /// The key of the entry.
    pub key: Located,
    /// Its value, in which `*` stands for any text. Empty matches every value.
    pub value: String,
    /// True if the value is an address prefix, and matches the addresses in it.
    pub is_prefix: bool,
    /// The limit, if the entry is the last one.
    pub limit: Option<LimitRule>,
    /// The next level.
    pub rules: Vec<Self>,
    /// See [`Limit::shadow_mode`](super::Limit::shadow_mode).
    pub shadow_mode: bool,
    /// See [`Limit::quota_mode`](super::Limit::quota_mode).
    pub quota_mode: bool,
    /// True if the limit's metrics show the request's values of all levels.
    pub detailed_metric: bool,
    /// True if metrics show the request's value of this level.
    pub value_to_metric: bool,
    /// True if all values that match the pattern or the prefix share one counter.
    pub share_threshold: bool,
    /// See [`Limit::metadata`](super::Limit::metadata).
    pub metadata: Option<M>,
}

/// The limit of a [`Rule`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LimitRule {
    /// The name of the unit.
    pub unit: Located,
    /// The hits that a window allows.
    pub requests_per_unit: u32,
    /// The number of units in a window.
    pub unit_multiplier: Option<NonZeroU32>,
    /// The size of the token bucket, if the limit is one.
    pub burst: Option<NonZeroU32>,
    /// True if nothing is counted.
    pub unlimited: bool,
    /// Its name; may be empty.
    pub name: String,
    /// The names of limits that do not apply to a request to which this one applies.
    pub replaces: Vec<Located>,
}

/// A problem of a document, and its place.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{problem}")]
pub struct DocumentError {
    /// The problem.
    pub problem: Problem,
    /// Its place, if the document is a file.
    pub position: Option<Position>,
}

/// A problem of a document. If the reference server has it too, the message contains its words.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Problem {
    /// The domain is missing.
    #[error("config file cannot have empty domain; add `domain: NAME`")]
    EmptyDomain,
    /// An earlier document has this domain.
    #[error("duplicate domain '{0}'; rename it, or set MERGE_DOMAIN_CONFIG=true")]
    DuplicateDomain(String),
    /// A rule has no key.
    #[error("descriptor has empty key; add `key: NAME`")]
    EmptyKey,
    /// An earlier rule has this path.
    #[error(
        "duplicate descriptor composite key '{0}'; remove one of the two, or give each a \
         `rate_limit` with a different window, and the same `match`"
    )]
    DuplicateComposite(String),
    /// The rule with this path stands more often than this number.
    #[error("descriptor '{0}' has more than {1} windows; remove some")]
    TooManyWindows(String, usize),
    /// This value of a rule with `match: prefix` is no prefix.
    #[error(
        "`match: prefix` needs a value such as 192.0.2.0/24 (text is matched with `*`), \
         but found '{0}': {1}"
    )]
    InvalidPrefix(String, PrefixError),
    /// This key of a rule with `match: prefix` is a pattern.
    #[error("`match: prefix` needs a key without `*`, but found '{0}'")]
    PrefixWithPattern(String),
    /// Two composites spell one prefix differently.
    #[error("'{0}' and '{1}' are the same prefix; remove one, or spell both alike")]
    DuplicatePrefix(String, String),
    /// An unlimited limit has this key.
    #[error("an unlimited limit cannot have `{0}`; remove one of the two")]
    UnlimitedWith(&'static str),
    /// A bucket would never refill.
    #[error("`burst` needs a `requests_per_unit` above 0; to refuse everything, remove `burst`")]
    BurstWithoutRate,
    /// A window is longer than this number of years.
    #[error("the window is longer than {0} years; lower `unit_multiplier`")]
    WindowTooLong(u64),
    /// A bucket needs more than this number of years to refill.
    #[error("the bucket needs more than {0} years to refill; lower `burst`, or raise the rate")]
    RefillTooLong(u64),
    /// The unit is missing or unknown.
    #[error(
        "invalid rate limit unit '{0}'; expected second, minute, hour, day, week, month or year"
    )]
    InvalidUnit(String),
    /// An unlimited limit has a unit.
    #[error("should not specify rate limit unit when unlimited; remove one of the two")]
    UnlimitedWithUnit,
    /// An entry of `replaces` has no name.
    #[error("should not have an empty replaces entry; add `name: NAME`")]
    EmptyReplaces,
    /// A limit replaces itself.
    #[error("replaces should not contain name of same descriptor, '{0}'")]
    ReplacesItself(String),
    /// A rule with this composite shares its counter, but is no pattern.
    #[error(
        "share_threshold can only be used with wildcard values, but '{0}' has no `*` and no \
         `match: prefix`"
    )]
    SharedWithoutPattern(String),
    /// The paths of all rules together exceed this number of bytes.
    #[error("the paths of all descriptors have more than {0} bytes; use fewer or shorter ones")]
    TooLarge(usize),
}

impl Located {
    pub(super) const fn error(&self, problem: Problem) -> DocumentError {
        DocumentError {
            problem,
            position: self.position,
        }
    }
}

impl From<String> for Located {
    fn from(text: String) -> Self {
        Self {
            text,
            position: None,
        }
    }
}
