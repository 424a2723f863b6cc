//! The requests of routes and services: their outcomes, which add up, and their latency.

use maud::{Markup, html};
use weir_traffic::{
    figures::{Figures, Route},
    number::{grouped, milliseconds, percent},
    outcome::Outcome,
};

use super::view::{View, ranked};
use crate::table::{Column, NOTHING, empty_cell, name, table};

const ERRORS: Column = (
    "#Errors",
    "5xx and failed requests, as a part of all that were neither refused nor abandoned.",
);
const REQUESTS: Column = (
    "#Requests",
    "All requests: the sum of the statuses, and of those that failed, were refused or were abandoned.",
);
const PERCENTILES: [(Column, f64); 2] = [
    (
        (
            "#p50",
            "Half of the responses of the last 10 s began within this time. Refusals do not count.",
        ),
        0.5,
    ),
    (
        (
            "#p99",
            "99 % of the responses of the last 10 s began within this time. Refusals do not count.",
        ),
        0.99,
    ),
];
const TROUBLE: Column = (
    "Reasons since the start",
    "Server errors, failures and refusals since the start of the gates, by reason.",
);

const fn column(outcome: Outcome) -> Column {
    match outcome {
        Outcome::Success => ("#2xx", "Responses with a status below 300."),
        Outcome::Redirect => ("#3xx", "Responses with a status from 300 to 399."),
        Outcome::ClientError => (
            "#4xx",
            "Responses with a status from 400 to 499. The gate's refusals are not among them.",
        ),
        Outcome::ServerError => (
            "#5xx",
            "Responses with a status from 500 on, or with a server error of gRPC.",
        ),
        Outcome::Failed => (
            "#Failed",
            "The service gave no response: it was unreachable or too slow, or broke the connection.",
        ),
        Outcome::Refused => (
            "#Refused",
            "The gate refused the request, for example for a limit, a credential or a ban.",
        ),
        Outcome::Abandoned => (
            "#Abandoned",
            "The client's connection ended before the response began.",
        ),
    }
}

const fn tone(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::ServerError | Outcome::Failed => "bad",
        Outcome::Refused => "warn",
        _ => "",
    }
}

impl View {
    pub(super) fn headlines(&self, sum: &Route) -> Markup {
        html! {
            section.numbers {
                (self.headline(sum.requests(), "Requests", ""))
                div title=(ERRORS.1) {
                    small { "Errors" }
                    @if self.is_failing(sum) { b.bad { (self.errors(sum)) } } @else { b.zero { (NOTHING) } }
                }
                (self.headline(sum.with(&[Outcome::Refused]), "Refused", "warn"))
                @for ((title, help), part) in PERCENTILES {
                    @if let Some(time) = latency(sum, part) {
                        div title=(help) { small { "Latency " (&title[1..]) @if self.has_totals { ", last 10 s" } } b { (time) } }
                    }
                }
                p.period { @if self.has_totals { "Counts since the start" } @else { "Means of the last 10 s" } }
            }
        }
    }

    pub(super) fn routes<'a>(
        &self,
        routes: impl Iterator<Item = (&'a String, &'a Route)>,
    ) -> Markup {
        let first = (
            "Route",
            "The route, with the requests that it matches and its service. Failing routes come first, then busy ones.",
        );
        self.traffic(
            "Routes",
            first,
            routes.map(|(name, route)| (name.as_str(), route)),
        )
    }

    pub(super) fn services(&self, figures: &Figures) -> Markup {
        let first = (
            "Service",
            "The service. Its numbers are the sums of the routes that name it.",
        );
        self.traffic(
            "Services",
            first,
            figures
                .routes_by_service()
                .iter()
                .map(|(name, sum)| (*name, sum)),
        )
    }

    pub(super) fn reasons(&self, sum: &Route) -> Markup {
        let columns = [
            (
                "Reason",
                "The reason, as the access log and the metrics name it.",
            ),
            ("#Requests", "The requests with this reason."),
            (
                "Counts as",
                "The column that includes them in the table of routes.",
            ),
        ];
        let rows = ranked(
            sum.refused.iter(),
            |(_, count)| self.amount(**count),
            |(reason, count)| {
                let outcome = Outcome::of(reason);
                html! { td.name { (name(reason)) } (self.cell(*count, tone(outcome))) td.quiet { (outcome.name()) } }
            },
        );
        table("Refusals and failures", &columns, &rows)
    }

    fn traffic<'a>(
        &self,
        title: &str,
        first: Column,
        entries: impl Iterator<Item = (&'a str, &'a Route)>,
    ) -> Markup {
        let entries =
            Vec::from_iter(entries.filter(|(name, route)| {
                self.filter.matches(&[name, &route.matches, &route.service])
            }));
        let has = |outcomes: &[Outcome]| {
            entries
                .iter()
                .any(|(_, route)| route.with(outcomes).total > 0)
        };
        let outcomes = Vec::from_iter(Outcome::ALL.into_iter().filter(|&outcome| has(&[outcome])));
        let has_errors = has(&[Outcome::ServerError, Outcome::Failed]);
        let has_trouble = has_errors || has(&[Outcome::Refused]);
        let has_latency = entries.iter().any(|(_, route)| !route.latency.is_empty());
        let percentiles: &[_] = if has_latency { &PERCENTILES } else { &[] };
        let mut columns = vec![first];
        columns.extend(has_errors.then_some(ERRORS));
        columns.push(REQUESTS);
        columns.extend(outcomes.iter().copied().map(column));
        columns.extend(percentiles.iter().map(|(column, _)| *column));
        columns.extend(has_trouble.then_some(TROUBLE));
        let row = |(entry, route): (&str, &Route)| {
            html! {
                td.name {
                    (self.link(&title.to_lowercase(), entry))
                    @if !route.matches.is_empty() {
                        small.quiet { (name(&format!("{} → {}", route.matches, route.service))) }
                    }
                }
                @if self.is_failing(route) { td.number.bad { (self.errors(route)) } } @else if has_errors { (empty_cell()) }
                (self.cell(route.requests(), "sum"))
                @for &outcome in &outcomes { (self.cell(route.with(&[outcome]), tone(outcome))) }
                @for &(_, part) in percentiles {
                    @if let Some(time) = latency(route, part) { td.number { (time) } } @else { (empty_cell()) }
                }
                @if has_trouble { td { (trouble(route)) } }
            }
        };
        table(
            title,
            &columns,
            &ranked(
                entries.into_iter(),
                |(_, route)| (self.amount(route.errors()), route.urgency()),
                row,
            ),
        )
    }

    pub(super) fn is_failing(&self, route: &Route) -> bool {
        self.amount(route.errors()) > 0.0
    }

    pub(super) fn errors(&self, route: &Route) -> String {
        route
            .error_part(|count| self.amount(count))
            .map_or_else(|| NOTHING.to_owned(), percent)
    }
}

fn latency(route: &Route, part: f64) -> Option<String> {
    route.latency.quantile_ms(part).map(milliseconds)
}

fn trouble(route: &Route) -> Markup {
    html! {
        @for (column, count) in route.columns() {
            @let tone = tone(Outcome::of(column));
            @if !tone.is_empty() && count.total > 0 {
                span class={ "tag " (tone) } { (column) " " (grouped(count.total)) }
            }
        }
    }
}
