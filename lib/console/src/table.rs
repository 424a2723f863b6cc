//! Tables, and the texts in them.

use std::time::Duration;

use maud::{Markup, html};
use weir_model::names::{clipped, printable};
use weir_traffic::number::grouped;

use crate::query::{Filter, Listing};

/// Maximum length of a text from elsewhere, in characters. The rest is left out.
const MAX_TEXT_CHARS: usize = 200;

/// The sign for 0, and for a number that does not exist.
pub(crate) const NOTHING: &str = "–";

/// The title of a column, and its explanation. The title of a column of numbers begins with `#`.
pub(crate) type Column = (&'static str, &'static str);

/// Returns a table with a heading, or nothing if it has no rows.
pub(crate) fn table(title: &str, columns: &[Column], rows: &Listing<Markup>) -> Markup {
    html! {
        @if rows.matched > 0 {
            h2 { (title) " " (omission(rows)) }
            div.scroll { (bare_table(title, columns, &rows.rows)) }
        }
    }
}

pub(crate) fn bare_table(title: &str, columns: &[Column], rows: &[Markup]) -> Markup {
    html! {
        table.plain aria-label=(title) {
            thead { tr {
                @for (name, help) in columns {
                    th.number[name.starts_with('#')] title=(help) { (name.trim_start_matches('#')) }
                }
            } }
            tbody { @for row in rows { tr { (row) } } }
        }
    }
}

/// Returns a cell with a number that is no rate. It has the class `tone` unless it is 0.
pub(crate) fn number(number: u64, tone: &str) -> Markup {
    html! {
        @if number > 0 { td class={ "number " (tone) } { (grouped(number)) } } @else { (empty_cell()) }
    }
}

/// Returns the cell for 0, which the cards on a phone leave out.
pub(crate) fn empty_cell() -> Markup {
    html! { td.number.zero { (NOTHING) } }
}

/// A page that has one table and a filter.
pub(crate) struct ListPage<T> {
    pub(crate) title: &'static str,
    pub(crate) filter_label: &'static str,
    pub(crate) columns: &'static [Column],
    pub(crate) row: fn(&T) -> Markup,
    /// A sentence for the empty list, and the command that adds a row.
    pub(crate) if_empty: [&'static str; 2],
}

impl<T> ListPage<T> {
    pub(crate) fn content(&self, listing: Result<Listing<T>, String>, filter: &Filter) -> Markup {
        html! {
            main #figures data-slow {
                div.title {
                    h1 { (self.title) " " @if let Ok(listing) = &listing { (omission(listing)) } }
                    form.tools data-keep { (filter.input(self.filter_label)) }
                }
                @if listing.as_ref().is_ok_and(|listing| listing.is_stale) {
                    p.notice { "This node cannot read the list from ZooKeeper now, so it may be outdated." }
                }
                @match listing {
                    Err(reason) => p.notice { (text(&reason)) },
                    Ok(Listing { matched: 0, .. }) if filter.0.is_empty() => p.quiet {
                        (self.if_empty[0]) " " code { (self.if_empty[1]) } " adds one."
                    },
                    Ok(Listing { matched: 0, .. }) => p.quiet { "Nothing matches the filter." },
                    Ok(Listing { rows, .. }) => div.scroll {
                        (bare_table(self.title, self.columns, &Vec::from_iter(rows.iter().map(self.row))))
                    },
                }
            }
        }
    }
}

fn omission<T>(listing: &Listing<T>) -> Markup {
    html! {
        @if listing.matched > listing.rows.len() {
            span.quiet { (listing.rows.len()) " of " (grouped(listing.matched as u64)) "; the filter finds the others" }
        }
    }
}

/// Returns a text from elsewhere, shortened and with escapes.
pub(crate) fn text(text: &str) -> String {
    printable(&clipped(text, MAX_TEXT_CHARS))
}

/// Returns a name in one line of bounded width. Its direction of writing does not affect its neighbours.
pub(crate) fn name(name: &str) -> Markup {
    let name = text(name);
    html! { bdi.clip title=(name) { (name) } }
}

/// Formats a time in its largest useful unit.
pub(crate) fn span(time: Duration) -> String {
    weir_experiment::text::span(time.as_secs())
}
