//! The reader's view of the tables: a filter, and rates or totals.

use std::cmp::Ordering;

use axum::http::Uri;
use maud::{Markup, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use weir_traffic::{
    figures::Count,
    number::{grouped, short},
};

use crate::{
    frame::Host,
    query::{Filter, Listing, parameter},
    table::name,
};

/// The name in URLs and tables of the requests that match no route. No route can have it.
pub(super) const NO_ROUTE: &str = "(no route)";
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

pub(crate) struct View {
    pub(super) host: Host,
    pub(super) filter: Filter,
    /// True for the counts since the gates' start, in place of rates.
    has_totals: bool,
}

impl View {
    pub(crate) fn new(uri: &Uri, host: Host) -> Self {
        Self {
            host,
            filter: Filter::of(uri),
            has_totals: parameter(uri, "show") == "totals",
        }
    }

    pub(super) fn tools(&self) -> Markup {
        html! {
            form.tools data-keep {
                (self.filter.input("Filter by name"))
                select name="show" aria-label="Numbers" {
                    option value="" { "per second" }
                    option value="totals" selected[self.has_totals] { "since the start" }
                }
            }
        }
    }

    pub(super) const fn amount(&self, count: Count) -> f64 {
        if self.has_totals {
            count.total as f64
        } else {
            count.rate
        }
    }

    fn shown(&self, count: Count) -> String {
        if self.has_totals {
            grouped(count.total)
        } else {
            short(count.rate)
        }
    }

    /// Returns a cell, which has the class `tone` unless it is 0.
    pub(super) fn cell(&self, count: Count, tone: &str) -> Markup {
        let tone = if self.amount(count) > 0.0 {
            tone
        } else {
            "quiet"
        };
        html! { td class={ "number " (tone) } { (self.shown(count)) } }
    }

    /// Returns a large number for the top of a page.
    pub(super) fn headline(&self, count: Count, label: &str, tone: &str) -> Markup {
        let tone = if self.amount(count) > 0.0 { tone } else { "" };
        html! { div { b class=(tone) { (self.shown(count)) @if !self.has_totals { i { "/s" } } } small { (label) } } }
    }

    /// Returns a link to the page of one of the `routes`, `services` or `limits`.
    pub(super) fn link(&self, table: &str, entry: &str) -> Markup {
        let entry = if entry.is_empty() { NO_ROUTE } else { entry };
        let query = if self.has_totals { "?show=totals" } else { "" };
        html! { a href={ "/requests/" (table) "/" (utf8_percent_encode(entry, ENCODED)) (query) } { (name(entry)) } }
    }
}

/// Returns the rows of the entries with the highest ranks.
pub(super) fn ranked<E, R: PartialOrd>(
    entries: impl Iterator<Item = E>,
    rank: impl Fn(&E) -> R,
    row: impl Fn(E) -> Markup,
) -> Listing<Markup> {
    let mut entries = Vec::from_iter(entries.map(|entry| (rank(&entry), entry)));
    entries.sort_by(|a, b| b.0.partial_cmp(&a.0).unwrap_or(Ordering::Equal));
    Listing::new(entries, |(_, entry)| row(entry))
}
