//! The sentences about gates that are not ready, and about routes and endpoints that fail.

use maud::{Markup, html};
use weir_traffic::figures::{Figures, Service};

use super::view::{View, ranked};
use crate::{frame::Host, table::text};

/// Maximum number of routes, and of services, in the notice. The tables have the others.
const MAX_NAMED_FAILURES: usize = 3;

impl View {
    /// Returns all notices, for a page that reports a silent daemon by itself.
    pub(crate) fn notices(&self, figures: &Result<Figures, String>) -> Markup {
        html! {
            div #request-notices role="status" {
                @if let Ok(figures) = figures { (self.gaps(figures)) (self.failures(figures)) }
            }
        }
    }

    pub(super) fn gaps(&self, figures: &Figures) -> Markup {
        let problems = Vec::from_iter(
            figures
                .gates
                .iter()
                .filter_map(|gate| gate.problem.as_ref()),
        );
        let all = figures.gates.len();
        html! {
            (crate::rejected::notices(&figures.gates))
            @for problem in figures.gates.iter().flat_map(|gate| &gate.differing_files) {
                p.notice.bad { (weir_model::names::printable(problem)) "." }
            }
            @for warning in figures.gates.iter().flat_map(|gate| &gate.unreached_peers) {
                p.notice { (weir_model::names::printable(warning)) "." }
            }
            @match (self.host, &problems[..]) {
                (_, []) => {},
                (Host::Gate, [problem, ..]) => p.notice.bad { "The gate is not ready: " (text(problem)) "." },
                (Host::Node, _) => p.notice.bad {
                    a href="/requests#gates" { (all - problems.len()) " of " (all) " gates are ready." }
                },
            }
            @if figures.gates_left_out > 0 { p.notice { (figures.gates_left_out) " more gates are not in the sums of requests." } }
        }
    }

    pub(super) fn failures(&self, figures: &Figures) -> Markup {
        let routes = ranked(
            figures
                .routes
                .iter()
                .filter(|(_, route)| self.is_failing(route)),
            |(_, route)| self.amount(route.errors()),
            |(name, route)| {
                html! {
                    "The route " (self.link("routes", name))
                    @if self.has_totals { " has failed " (self.errors(route)) " of its requests since the start." }
                    @else { " fails " (self.errors(route)) " of its requests." }
                }
            },
        );
        let services = Vec::from_iter(
            figures
                .services
                .iter()
                .filter_map(|(name, service)| self.failing_endpoints(name, service)),
        );
        html! {
            @if routes.matched > 0 || !services.is_empty() {
                p.notice.bad #failing {
                    @for sentence in routes.rows.iter().take(MAX_NAMED_FAILURES) { span { (sentence) " " } }
                    @if routes.matched > MAX_NAMED_FAILURES { span { "In all, " (routes.matched) " routes have errors. " } }
                    @for sentence in services.iter().take(MAX_NAMED_FAILURES) { span { (sentence) " " } }
                    @if services.len() > MAX_NAMED_FAILURES { span { "In all, " (services.len()) " services have failing endpoints." } }
                }
            }
        }
    }

    /// Returns a sentence if failing endpoints of the service still get requests.
    fn failing_endpoints(&self, name: &str, service: &Service) -> Option<Markup> {
        let mut failing = service.endpoints.values().filter(|one| one.failing_at > 0);
        let cause = failing.next()?.failure.as_deref()?;
        let count = 1 + failing.count();
        Some(html! {
            "The service " (self.link("services", name))
            @if count == 1 { " has a failing endpoint: " } @else { " has " (count) " failing endpoints: " }
            (text(cause)) "."
        })
    }
}
