//! The reader's view of the tables: a filter, and rates or totals.

use std::cmp::Ordering;

use axum::http::Uri;
use maud::{Markup, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use weir_traffic::{
    figures::{Count, Figures},
    number::{grouped, short},
};

use crate::{
    frame::Host,
    query::{Filter, Listing, parameter},
    table::{NOTHING, empty_cell, name},
};

/// The name in URLs and tables of the requests that match no route. No route can have it.
pub(super) const NO_ROUTE: &str = "(no route)";
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
/// The requests and calls per second below which a page opens with totals, since its rates would often be 0.
const MIN_RATE: f64 = 1.0;
/// The number since the start below which it does so too, since a first try is over within seconds.
const MIN_TOTAL: u64 = 100;

pub(crate) struct View {
    pub(super) host: Host,
    pub(super) filter: Filter,
    /// True for the counts since the gates' start, in place of rates.
    pub(super) has_totals: bool,
}

impl View {
    pub(crate) fn new(uri: &Uri, host: Host, figures: &Result<Figures, String>) -> Self {
        Self {
            host,
            filter: Filter::of(uri),
            has_totals: match parameter(uri, "show").as_str() {
                "totals" => true,
                "rates" => false,
                _ => figures.as_ref().is_ok_and(has_little_traffic),
            },
        }
    }

    pub(crate) fn of_rates(host: Host) -> Self {
        Self {
            host,
            filter: Filter::default(),
            has_totals: false,
        }
    }

    pub(super) fn tools(&self) -> Markup {
        html! {
            form.tools data-keep {
                (self.filter.input("Filter by name"))
                select name="show" aria-label="Numbers" {
                    option value="rates" { "per second" }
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

    /// Returns a cell, which has the class `tone` unless it is 0. A `sum` keeps it, so that each card has a number.
    pub(super) fn cell(&self, count: Count, tone: &str) -> Markup {
        html! {
            @if self.amount(count) > 0.0 { td.number.rate[!self.has_totals].(tone) { (self.shown(count)) } }
            @else if tone == "sum" { td.number.zero.sum { (NOTHING) } }
            @else { (empty_cell()) }
        }
    }

    /// Returns a large number for the top of a page.
    pub(super) fn headline(&self, count: Count, label: &str, tone: &str) -> Markup {
        html! {
            div {
                small { (label) }
                @if self.amount(count) > 0.0 { b class=(tone) { (self.shown(count)) @if !self.has_totals { i { "/s" } } } }
                @else { b.zero { (NOTHING) } }
            }
        }
    }

    /// Returns a link to the page of one of the `routes`, `services` or `limits`.
    pub(super) fn link(&self, table: &str, entry: &str) -> Markup {
        let entry = if entry.is_empty() { NO_ROUTE } else { entry };
        let query = if self.has_totals {
            "?show=totals"
        } else {
            "?show=rates"
        };
        html! { a href={ "/requests/" (table) "/" (utf8_percent_encode(entry, ENCODED)) (query) } { (name(entry)) } }
    }
}

fn has_little_traffic(figures: &Figures) -> bool {
    let requests = figures.routes.values().map(|route| route.requests());
    let calls = figures
        .actions
        .values()
        .flat_map(|action| [action.allowed, action.refused, action.invalid]);
    let all = Count::sum(requests.chain(calls));
    all.rate < MIN_RATE || all.total < MIN_TOTAL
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
