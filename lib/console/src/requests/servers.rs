//! The tables of endpoints and of gates.

use maud::{Markup, html};
use weir_traffic::figures::{Endpoint, Figures, Gate, Service};

use super::view::{View, ranked};
use crate::table::{Column, empty_cell, name, number, table, text};

/// Maximum number of endpoints in the row of a service. Those that fail or are out come first.
const MAX_ENDPOINTS: usize = 12;

const THROTTLE: [Column; 3] = [
    (
        "#Slots",
        "The number of requests at once: the service's fixed slots, or what the throttle has found it to take.",
    ),
    ("#Waiting", "The requests that wait for the throttle."),
    (
        "Throttle",
        "Under overload, the throttle refuses the lowest priorities first.",
    ),
];

impl View {
    pub(super) fn endpoints<'a>(
        &self,
        services: impl Iterator<Item = (&'a String, &'a Service)>,
    ) -> Markup {
        let mut columns = vec![
            (
                "Service",
                "The service. Those with an endpoint that fails or is out come first.",
            ),
            (
                "Endpoints",
                "An endpoint is out after failed requests or health checks. Failed requests take at most half of them out.",
            ),
            ("#In flight", "The requests that its endpoints have now."),
        ];
        let services = Vec::from_iter(services.filter(|(name, _)| self.filter.matches(&[name])));
        let has_throttle = services.iter().any(|(_, one)| one.throttle.is_some());
        if has_throttle {
            columns.extend(THROTTLE);
        }
        let sum = |service: &Service, of: fn(&Endpoint) -> u64| {
            service
                .endpoints
                .values()
                .map(of)
                .fold(0, u64::saturating_add)
        };
        let row = |(entry, service): (&String, &Service)| {
            html! {
                td.name { (self.link("services", entry)) }
                td { (endpoints(service)) }
                (number(sum(service, |one| one.in_flight), ""))
                @match &service.throttle {
                    None => @if has_throttle { (empty_cell()) (empty_cell()) td.zero { "off" } },
                    Some(throttle) => {
                        (number(throttle.limit, ""))
                        (number(throttle.queued, "warn"))
                        @match &throttle.refusing {
                            Some(priority) => td.warn { "level " (throttle.level) ": refuses up to " (priority) },
                            None => td.good { "no overload" },
                        }
                    },
                }
            }
        };
        table(
            "Endpoints",
            &columns,
            &ranked(
                services.into_iter(),
                |(_, service)| {
                    [
                        sum(service, |one| one.failing_at),
                        sum(service, |one| one.unhealthy_at),
                    ]
                },
                row,
            ),
        )
    }

    pub(super) fn gates(&self, figures: &Figures) -> Markup {
        let columns = [
            ("Host", "The host of the gate."),
            ("State", "A gate that is not ready should get no requests."),
            (
                "#Requests file",
                "The revision of the requests file that it enforces.",
            ),
            ("#Partitions", "The 256ths of all keys that it counts."),
            ("#Backups", "The partitions of which it has a copy."),
            (
                "#Responses",
                "The requests that got a response from a service, or a route's fixed one.",
            ),
            (
                "#Refused or failed",
                "The requests that were refused, failed or abandoned.",
            ),
        ];
        let row = |gate: &Gate| {
            html! {
                td.name { (name(&gate.node)) }
                @match &gate.problem {
                    Some(problem) => td.bad { (text(problem)) },
                    None => td.good { "ready" },
                }
                @if gate.version > 0 { td.number { "revision " (gate.version) } } @else { (empty_cell()) }
                (number(gate.partitions.into(), ""))
                (number(gate.backups.into(), ""))
                (self.cell(gate.forwarded, ""))
                (self.cell(gate.refused, "warn"))
            }
        };
        let gates = figures
            .gates
            .iter()
            .filter(|gate| self.filter.matches(&[&gate.node]));
        table(
            "Gates",
            &columns,
            &ranked(gates, |gate| gate.problem.is_some(), row),
        )
    }
}

fn endpoints(service: &Service) -> Markup {
    let mut all: Vec<(&String, &Endpoint)> = service.endpoints.iter().collect();
    all.sort_by_key(|(_, endpoint)| (endpoint.failing_at == 0, endpoint.unhealthy_at == 0));
    html! {
        @if all.is_empty() { span.bad { "none" } }
        @for (address, one) in all.iter().take(MAX_ENDPOINTS) { (endpoint(address, one)) }
        @if all.len() > MAX_ENDPOINTS { span.quiet { "and " (all.len() - MAX_ENDPOINTS) " more" } }
    }
}

fn endpoint(address: &str, endpoint: &Endpoint) -> Markup {
    let Endpoint {
        healthy_at,
        unhealthy_at,
        failing_at,
        ..
    } = *endpoint;
    let gates = healthy_at.saturating_add(unhealthy_at);
    let at = |count: u64| html! { @if count < gates { " at " (count) " of " (gates) " gates" } };
    let cause = html! { @if let Some(cause) = &endpoint.failure { ": " (text(cause)) } };
    let is_bad = failing_at > 0 || healthy_at == 0;
    html! {
        span.tag.endpoint.bad[is_bad].warn[!is_bad && unhealthy_at > 0] {
            (name(address))
            @if failing_at > 0 {
                " is failing" (at(failing_at)) (cause) ", still in use"
                @if unhealthy_at > 0 { "; out" (at(unhealthy_at)) }
            } @else if unhealthy_at > 0 {
                " is out" (at(unhealthy_at)) (cause)
            }
        }
    }
}
