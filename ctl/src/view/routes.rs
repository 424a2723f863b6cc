//! The traffic of routes.

use std::{cmp::Ordering, collections::BTreeMap};

use serde::Serialize;
use weir_traffic::{
    figures::{Count, Figures, Route},
    number::{milliseconds, percent, short},
    outcome::Outcome,
};

/// One route, summed over all gates.
#[derive(Debug, Serialize)]
pub(crate) struct RouteRow<'a> {
    /// Empty for the requests that match no route.
    name: &'a str,
    service: &'a str,
    requests: Count,
    /// They add up to `requests`.
    outcomes: BTreeMap<&'static str, Count>,
    reasons: &'a BTreeMap<String, Count>,
    /// The part of its requests that the service fails.
    errors: Option<f64>,
    p50_ms: Option<f64>,
    p99_ms: Option<f64>,
}

impl<'a> RouteRow<'a> {
    /// The columns of a table. Those from `OK` to `OTHER` add up to `ALL/S`.
    pub(crate) const TITLES: [&'static str; 11] = [
        "ROUTE", "ERRORS", "ALL/S", "OK", "4XX", "5XX", "FAILED", "REFUSED", "OTHER", "P50", "P99",
    ];

    pub(crate) fn new(name: &'a str, route: &'a Route) -> Self {
        Self {
            name,
            service: &route.service,
            requests: route.requests(),
            outcomes: Outcome::ALL
                .map(|one| (one.name(), route.with(&[one])))
                .into(),
            reasons: &route.refused,
            errors: route.error_part(|count| count.rate),
            p50_ms: route.latency.quantile_ms(0.5),
            p99_ms: route.latency.quantile_ms(0.99),
        }
    }

    /// Returns all routes: failing ones first, and then busy ones.
    pub(crate) fn ranked(figures: &Figures) -> impl Iterator<Item = (&String, &Route)> {
        let mut routes = Vec::from_iter(
            figures
                .routes
                .iter()
                .map(|entry| (entry.1.urgency(), entry)),
        );
        routes.sort_by(|a, b| b.0.partial_cmp(&a.0).unwrap_or(Ordering::Equal));
        routes.into_iter().map(|(_, entry)| entry)
    }

    pub(crate) fn all(figures: &'a Figures) -> Vec<Self> {
        Self::ranked(figures)
            .map(|(name, route)| Self::new(name, route))
            .collect()
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.errors.is_some_and(|part| part > 0.0)
    }

    /// Returns the text below one of the [titles](Self::TITLES).
    pub(crate) fn cell(&self, title: &str) -> String {
        let rate = |outcomes: &[Outcome]| {
            Some(short(
                outcomes
                    .iter()
                    .map(|one| self.outcomes[one.name()].rate)
                    .sum(),
            ))
        };
        let text = match title {
            "ROUTE" => Some(
                if self.name.is_empty() {
                    "(no route)"
                } else {
                    self.name
                }
                .to_owned(),
            ),
            "ERRORS" => self.errors.map(percent),
            "ALL/S" => Some(short(self.requests.rate)),
            "OK" => rate(&[Outcome::Success, Outcome::Redirect]),
            "4XX" => rate(&[Outcome::ClientError]),
            "5XX" => rate(&[Outcome::ServerError]),
            "FAILED" => rate(&[Outcome::Failed]),
            "REFUSED" => rate(&[Outcome::Refused]),
            "OTHER" => rate(&[Outcome::Abandoned]),
            "P50" => self.p50_ms.map(milliseconds),
            "P99" => self.p99_ms.map(milliseconds),
            _ => None,
        };
        text.unwrap_or_else(|| "-".to_owned())
    }
}
