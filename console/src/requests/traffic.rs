//! The requests of routes and services: their outcomes, which add up, and their latency.

use maud::{Markup, html};
use weir_traffic::{
    figures::{Figures, Route},
    number::{grouped, milliseconds, percent},
    outcome::Outcome,
};

use super::view::{View, ranked};
use crate::table::{Column, name, table};

/// Maximum number of failing routes in the notice. The table has the others.
const MAX_NAMED_FAILURES: usize = 3;

const ERRORS: Column = (
    "#Errors",
    "5xx and failed requests, as a part of all that were neither refused nor abandoned.",
);
const REQUESTS: Column = (
    "#Requests",
    "All requests: the sum of the columns from 2xx to the one before p50.",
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
    "Since the start",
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
        Outcome::Unknown => (
            "#Unknown",
            "A gate of an older release forwarded the request, and does not count statuses.",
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
                (self.headline(sum.requests(), "requests", ""))
                div title=(ERRORS.1) { b.bad[self.is_failing(sum)] { (self.errors(sum)) } small { "errors" } }
                (self.headline(sum.with(&[Outcome::Refused]), "refused", "warn"))
                @for ((title, help), part) in PERCENTILES {
                    div title=(help) { b { (latency(sum, part)) } small { "latency, " (&title[1..]) } }
                }
            }
        }
    }

    pub(super) fn failing_routes(&self, figures: &Figures) -> Markup {
        let failing = ranked(
            figures
                .routes
                .iter()
                .filter(|(_, route)| self.is_failing(route)),
            |(_, route)| self.amount(route.errors()),
            |(name, route)| html! { (self.link("routes", name)) " fails " (self.errors(route)) " of its requests. " },
        );
        html! {
            @if failing.matched > 0 {
                p.notice.bad #failing {
                    @for sentence in failing.rows.iter().take(MAX_NAMED_FAILURES) { "The route " (sentence) }
                    @if failing.matched > MAX_NAMED_FAILURES { "In all, " (failing.matched) " routes have errors." }
                }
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
        let outcomes = Vec::from_iter(Outcome::ALL.into_iter().filter(|&outcome| {
            !matches!(outcome, Outcome::Abandoned | Outcome::Unknown)
                || entries
                    .iter()
                    .any(|(_, route)| route.with(&[outcome]).total > 0)
        }));
        let mut columns = vec![first, ERRORS, REQUESTS];
        columns.extend(outcomes.iter().copied().map(column));
        columns.extend(PERCENTILES.map(|(column, _)| column));
        columns.push(TROUBLE);
        let row = |(entry, route): (&str, &Route)| {
            html! {
                td.name {
                    (self.link(&title.to_lowercase(), entry))
                    @if !route.matches.is_empty() {
                        small.quiet { (name(&format!("{} → {}", route.matches, route.service))) }
                    }
                }
                td.number.bad[self.is_failing(route)].quiet[!self.is_failing(route)] { (self.errors(route)) }
                (self.cell(route.requests(), "sum"))
                @for &outcome in &outcomes { (self.cell(route.with(&[outcome]), tone(outcome))) }
                @for (_, part) in PERCENTILES { td.number { (latency(route, part)) } }
                td { (trouble(route)) }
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

    fn is_failing(&self, route: &Route) -> bool {
        self.amount(route.errors()) > 0.0
    }

    fn errors(&self, route: &Route) -> String {
        route
            .error_part(|count| self.amount(count))
            .map_or_else(|| "–".to_owned(), percent)
    }
}

fn latency(route: &Route, part: f64) -> String {
    route
        .latency
        .quantile_ms(part)
        .map_or_else(|| "–".to_owned(), milliseconds)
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
