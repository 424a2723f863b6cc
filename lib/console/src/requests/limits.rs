//! The tables of request limits and of actions.

use maud::{Markup, html};
use weir_traffic::figures::{Action, Count, Figures, Limit};

use super::view::{View, ranked};
use crate::table::{Column, name, table};

/// The columns of [`Limit::decisions`], each with its class.
const DECISIONS: [(Column, &str); 5] = [
    (
        (
            "#Admitted",
            "Requests within this limit. After a limit by address, authentication or a customer's limit may still refuse them.",
        ),
        "",
    ),
    (
        (
            "#Refused",
            "Requests over this limit. Several limits can refuse the same request.",
        ),
        "warn",
    ),
    (
        (
            "#Would refuse",
            "Requests over this limit, which is in shadow mode and refuses none.",
        ),
        "warn",
    ),
    (
        (
            "#Refused without a count",
            "Requests that the limit could not count, for lack of an owner, a disk, or room for their key.",
        ),
        "bad",
    ),
    (
        (
            "#Refused by other limits",
            "Requests within this limit that another limit refused, so that this one was not charged.",
        ),
        "",
    ),
];

impl View {
    pub(super) fn limits<'a>(
        &self,
        limits: impl Iterator<Item = (&'a String, &'a Limit)>,
    ) -> Markup {
        let mut columns = vec![
            (
                "Limit",
                "The limit, and the values for each of which it has a counter.",
            ),
            (
                "Allows",
                "The numbers in the requests file. Plans and overrides may have others.",
            ),
            (
                "#Offered",
                "The requests and calls that the limit has checked: the sum of the following columns.",
            ),
        ];
        let limits = Vec::from_iter(limits.filter(|(name, _)| self.filter.matches(&[name])));
        let shown = Vec::from_iter((0..DECISIONS.len()).filter(|&at| {
            limits
                .iter()
                .any(|(_, limit)| limit.decisions()[at].1.total > 0)
        }));
        columns.extend(shown.iter().map(|&at| DECISIONS[at].0));
        let row = |(entry, limit): (&String, &Limit)| {
            html! {
                td.name {
                    (self.link("limits", entry))
                    small.quiet { @if limit.per.is_empty() { "all together" } @else { "per " (name(&limit.per.join(", "))) } }
                }
                td {
                    (name(&limit.allows))
                    @if limit.promise == "strict" { " " span.tag { "strict" } }
                    @if limit.is_shadow { " " span.tag { "shadow" } }
                    @for note in &limit.notes { " " span.tag { (note) } }
                }
                (self.cell(limit.offered(), "sum"))
                @for &at in &shown { (self.cell(limit.decisions()[at].1, DECISIONS[at].1)) }
            }
        };
        let rows = ranked(
            limits.into_iter(),
            |(_, limit)| {
                [limit.undecided, limit.refused, limit.offered()].map(|count| self.amount(count))
            },
            row,
        );
        table("Request limits", &columns, &rows)
    }

    pub(super) fn actions(&self, figures: &Figures) -> Markup {
        let mut columns = vec![
            ("Action", "The action that applications ask about."),
            ("Limits", "The limits that count its calls."),
            (
                "#Calls",
                "All calls that take from it: the sum of the following columns.",
            ),
            ("#Allowed", "Calls that all limits allowed."),
        ];
        let has_refused = figures.actions.values().any(|one| one.refused.total > 0);
        let has_invalid = figures.actions.values().any(|one| one.invalid.total > 0);
        columns.extend(has_refused.then_some(("#Refused", "Calls that were refused.")));
        columns.extend(has_invalid.then_some((
            "#Invalid",
            "Calls that got an error, for example for a missing field.",
        )));
        let calls = |action: &Action| Count::sum([action.allowed, action.refused, action.invalid]);
        let row = |(entry, action): (&String, &Action)| {
            html! {
                td.name { (name(entry)) }
                td.quiet { @if action.limits.is_empty() { "none" } (name(&action.limits.join(", "))) }
                (self.cell(calls(action), "sum"))
                (self.cell(action.allowed, ""))
                @if has_refused { (self.cell(action.refused, "warn")) }
                @if has_invalid { (self.cell(action.invalid, "bad")) }
            }
        };
        let actions = figures
            .actions
            .iter()
            .filter(|(name, _)| self.filter.matches(&[name]));
        table(
            "Actions",
            &columns,
            &ranked(actions, |(_, action)| self.amount(calls(action)), row),
        )
    }
}
