//! Changes of overrides as an operator requests them, before they are checked against the document.

use alloc::string::String;

/// A request to set one [`Override`](super::Override).
#[derive(Clone, Copy, Debug)]
pub struct RequestedOverride<'a> {
    /// The customer's name.
    pub customer: &'a str,
    /// True to accept a name that looks like a misspelt `AUTH/NAME`.
    pub is_verbatim: bool,
    /// The setting. A request without one is refused.
    pub setting: Option<RequestedSetting<'a>>,
    /// The operator's name.
    pub author: &'a str,
    /// The operator's note.
    pub reason: &'a str,
    /// The end in Unix time, if there is one.
    pub ends_at_ms: Option<u64>,
}

/// The text of a [`Setting`](super::Setting).
#[derive(Clone, Copy, Debug)]
pub enum RequestedSetting<'a> {
    /// The name of a plan.
    Plan(&'a str),
    /// A suspension.
    Suspension,
    /// The first day of a month.
    MonthStarts(u32),
    /// Other numbers for one limit.
    Limit {
        /// The limit's name.
        name: &'a str,
        /// The numbers, as a plan has them in the file.
        numbers: &'a str,
    },
}

/// A request to remove some overrides of one customer.
#[derive(Clone, Copy, Debug)]
pub struct RequestedRemoval<'a> {
    /// The customer's name.
    pub customer: &'a str,
    /// The limits whose numbers are removed.
    pub limits: &'a [String],
    /// True to remove the plan.
    pub plan: bool,
    /// True to remove the suspension.
    pub suspension: bool,
    /// True to remove the first day of its months.
    pub month_starts: bool,
    /// True to remove every override.
    pub all: bool,
}
