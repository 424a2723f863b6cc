//! The tables of endpoints and of gates.

use maud::{Markup, html};
use weir_traffic::figures::{Endpoint, Figures, Gate, Service};

use super::view::{View, ranked};
use crate::table::{name, table, text};

/// Maximum number of endpoints in the row of a service. Unhealthy ones come first.
const MAX_ENDPOINTS: usize = 12;

impl View {
    pub(super) fn endpoints<'a>(
        &self,
        services: impl Iterator<Item = (&'a String, &'a Service)>,
    ) -> Markup {
        let columns = [
            (
                "Service",
                "The service. Those with an endpoint that is out come first.",
            ),
            (
                "Endpoints",
                "An endpoint is out after failed requests or health checks.",
            ),
            ("#In flight", "The requests that its endpoints have now."),
            (
                "#Slots",
                "The number of requests at once: the service's fixed slots, or what the throttle has found it to take.",
            ),
            ("#Queue", "The requests that wait for the throttle."),
            (
                "Throttle",
                "Under overload, the throttle refuses the lowest priorities first.",
            ),
        ];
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
                td.number { (sum(service, |one| one.in_flight)) }
                @match &service.throttle {
                    None => { td.number.quiet { "–" } td.number.quiet { "–" } td.quiet { "off" } },
                    Some(throttle) => {
                        td.number { (throttle.limit) }
                        td.number.warn[throttle.queued > 0] { (throttle.queued) }
                        @match &throttle.refusing {
                            Some(priority) => td.warn { "level " (throttle.level) ": refuses up to " (priority) },
                            None => td.good { "no overload" },
                        }
                    },
                }
            }
        };
        let services = services.filter(|(name, _)| self.filter.matches(&[name]));
        table(
            "Endpoints",
            &columns,
            &ranked(
                services,
                |(_, service)| sum(service, |one| one.unhealthy_at),
                row,
            ),
        )
    }

    pub(super) fn gates(&self, figures: &Figures) -> Markup {
        let columns = [
            ("Host", "The host of the gate."),
            ("State", "A gate that is not ready should get no requests."),
            (
                "#Version",
                "The version of the requests file that it enforces.",
            ),
            ("#Partitions", "The 256ths of all keys that it counts."),
            ("#Backups", "The partitions of which it has a copy."),
            (
                "#Responses",
                "The requests that got a response from a service, or a route's fixed one.",
            ),
            (
                "#Others",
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
                td.number { (gate.version) }
                td.number { (gate.partitions) }
                td.number { (gate.backups) }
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
    all.sort_by_key(|(_, endpoint)| endpoint.unhealthy_at == 0);
    html! {
        @if all.is_empty() { span.bad { "none" } }
        @for (address, endpoint) in all.iter().take(MAX_ENDPOINTS) {
            @match (endpoint.healthy_at, endpoint.unhealthy_at) {
                (_, 0) => span.tag { (name(address)) },
                (0, _) => span.tag.bad { (name(address)) " is out" },
                (healthy, out) => span.tag.warn {
                    (name(address)) " is out at " (out) " of " (healthy.saturating_add(out)) " gates"
                },
            }
        }
        @if all.len() > MAX_ENDPOINTS { span.quiet { "and " (all.len() - MAX_ENDPOINTS) " more" } }
    }
}
