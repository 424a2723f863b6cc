//! The clients that limits refuse most, and those nearest to a limit.

use maud::{Markup, html};
use weir_traffic::{
    figures::Limit,
    heavy_keys::TopKeys,
    number::{grouped, percent},
};

use super::view::View;
use crate::table::{Column, bare_table, name};

/// The number of keys in each table on the page of a limit.
pub(crate) const MAX_KEYS: usize = 25;
/// The number on the page of all requests.
pub(super) const KEYS_OF_ALL_LIMITS: usize = 10;
/// The part of its burst from which a client is near a rate. Regular clients use less all the time.
const NEAR_A_RATE: f64 = 0.5;

const KEY: Column = (
    "Client",
    "The values by which the limit counts. Headers, cookies and parameters appear as hashes.",
);
const LIMIT: Column = ("Limit", "The limit that counts this client.");
const REFUSED: [Column; 4] = [
    KEY,
    LIMIT,
    (
        "#Refusals",
        "Refusals in the last one to two minutes. Among hundreds of refused clients, the number may be too low.",
    ),
    (
        "#Of all refusals",
        "The client's part of all refusals in this table.",
    ),
];
const NEAREST: [Column; 4] = [
    KEY,
    LIMIT,
    (
        "#Used",
        "The client's highest count in the last one to two minutes, and its burst, quota or slots.",
    ),
    (
        "#Of its limit",
        "The used part. Clients are listed from half of a burst, and from 10 % of a quota or of slots.",
    ),
];

/// A limit's name, the limit, and its keys.
type Keyed<'a> = (&'a str, &'a Limit, &'a TopKeys);

impl View {
    /// Returns both tables, unless no limit has keys.
    pub(super) fn keys<'a>(
        &self,
        limits: impl Iterator<Item = (&'a String, &'a Limit)>,
        most: usize,
    ) -> Markup {
        let limits = Vec::from_iter(
            limits.filter_map(|(name, limit)| Some((name.as_str(), limit, limit.top.as_ref()?))),
        );
        let section = |title, columns: &[Column], rows: Vec<Markup>, if_empty| {
            html! {
                section {
                    h2 { (title) " " span.quiet { "in the last 1 to 2 minutes" } }
                    @if !rows.is_empty() { (bare_table(title, columns, &rows)) }
                    @else if self.filter.0.is_empty() { p.plain.quiet { (if_empty) } }
                    @else { p.plain.quiet { "None of the heaviest clients matches the filter." } }
                }
            }
        };
        html! {
            @if !limits.is_empty() {
                div.clients {
                    (section("Most refused", &REFUSED, self.refused(&limits, most), "No client was over its limit."))
                    (section("Nearest to a limit", &NEAREST, self.nearest(&limits, most), "No other client is near a limit."))
                }
            }
        }
    }

    fn refused(&self, limits: &[Keyed<'_>], most: usize) -> Vec<Markup> {
        let all: u64 = limits.iter().map(|(_, _, top)| top.refusals).sum();
        let numbers = |refusals: u64| {
            html! { td.number.warn { (grouped(refusals)) } td.number { (percent(refusals as f64 / all as f64)) } }
        };
        let mut keys = Vec::from_iter(
            limits
                .iter()
                .flat_map(|limit| limit.2.refused.iter().map(move |one| (limit, one))),
        );
        keys.retain(|(limit, one)| self.filter.matches(&[limit.0, &one.key]));
        keys.sort_by_key(|(_, one)| std::cmp::Reverse(one.refusals));
        keys.truncate(most);
        let rest = all.saturating_sub(keys.iter().map(|(_, one)| one.refusals).sum());
        let rest =
            (rest > 0).then(|| html! { td.name.quiet { "all others" } td {} (numbers(rest)) });
        let rows = keys
            .iter()
            .map(|(limit, one)| html! { (self.names(&one.key, limit)) (numbers(one.refusals)) });
        rows.chain(rest).collect()
    }

    fn nearest(&self, limits: &[Keyed<'_>], most: usize) -> Vec<Markup> {
        let mut keys = Vec::from_iter(
            limits
                .iter()
                .flat_map(|limit| limit.2.nearest.iter().map(move |one| (limit, one))),
        );
        keys.retain(|(limit, one)| self.filter.matches(&[limit.0, &one.key]));
        keys.retain(|(limit, one)| !limit.1.is_rate || one.part() >= NEAR_A_RATE);
        keys.sort_by(|a, b| b.1.part().total_cmp(&a.1.part()));
        let rows = keys.iter().take(most).map(|(limit, one)| {
            html! {
                (self.names(&one.key, limit))
                td.number { (grouped(one.used.into())) span.quiet { " of " (grouped(one.capacity.into())) } }
                td.number { (percent(one.part())) }
            }
        });
        rows.collect()
    }

    fn names(&self, key: &str, (entry, limit, _): &Keyed<'_>) -> Markup {
        html! {
            td.name { (name(key)) }
            td { (self.link("limits", entry)) @if limit.is_shadow { " " small.quiet { "shadow" } } }
        }
    }
}
