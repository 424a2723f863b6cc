//! The page about gates: their limits, routes, actions and services. The script reloads its content.

use maud::{Markup, html};
use tonic::Status;
use weir_model::figures::{Count, Endpoint, Figures, Route, Service};

/// Maximum number of rows of a table. The busiest come first.
const MAX_ROWS: usize = 200;
/// Maximum number of endpoints in the row of a service. Unhealthy ones come first.
const MAX_ENDPOINTS: usize = 12;

/// Returns the content of the page.
pub(super) fn content(figures: &Result<Figures, Status>) -> Markup {
    html! {
        main #figures {
            @match figures {
                Err(status) => { h1 { "Requests" } p.notice { (status.message()) } },
                Ok(figures) if figures.gates.is_empty() => {
                    h1 { "Requests" }
                    p.quiet { "No host runs a gate. Start " code { "weir-gate" } " beside a node." }
                },
                Ok(figures) => {
                    (summary(figures))
                    (limits(figures))
                    (routes(figures))
                    (actions(figures))
                    (services(figures))
                    (gates(figures))
                },
            }
        }
    }
}

fn summary(figures: &Figures) -> Markup {
    let gates = || figures.gates.iter();
    let ready = gates().filter(|gate| gate.problem.is_none()).count();
    let forwarded: f64 = gates().map(|gate| gate.forwarded.rate).sum();
    let refused: f64 = gates().map(|gate| gate.refused.rate).sum();
    html! {
        h1 { "Requests" }
        section.numbers {
            div { b { (short(forwarded)) i { "requests/s" } } small { "forwarded" } }
            div { b { (short(refused)) i { "requests/s" } } small { "refused" } }
            div { b.bad[ready < gates().len()] { (ready) " of " (gates().len()) } small { "gates ready" } }
        }
        @if figures.gates_left_out > 0 {
            p.notice { (figures.gates_left_out) " more gates are not in these sums." }
        }
    }
}

fn limits(figures: &Figures) -> Markup {
    let head = [
        "Limit",
        "Per",
        "Allows",
        "#Admitted/s",
        "#Refused/s",
        "#Refused in all",
    ];
    let rows = figures.limits.iter().map(|(name, limit)| {
        let row = html! {
            td.name { (name) @if limit.promise == "strict" { " " small.quiet { "strict" } } }
            td.quiet { @if limit.per.is_empty() { "all together" } @else { (limit.per.join(", ")) } }
            td {
                (limit.allows)
                @if limit.is_shadow {
                    br; small.quiet { "shadow: would refuse " (short(limit.would_refuse.rate)) "/s" }
                }
                @if limit.undecided.rate > 0.0 {
                    " " span.bad { (short(limit.undecided.rate)) "/s cannot be counted" }
                }
            }
            (rate(limit.admitted, ""))
            (rate(limit.refused, "warn"))
            td.number.quiet { (short(limit.refused.total as f64)) }
        };
        (limit.refused.rate + limit.undecided.rate, row)
    });
    table("Limits", &head, rows)
}

fn routes(figures: &Figures) -> Markup {
    let head = [
        "Route",
        "Matches",
        "Service",
        "#Forwarded/s",
        "#Refused/s",
        "Reasons, in all",
    ];
    let rows = figures.routes.iter().map(|(name, route)| {
        let row = html! {
            td.name { @if name.is_empty() { span.quiet { "no route" } } (name) }
            td.quiet { (route.matches) }
            td { (route.service) }
            (rate(route.forwarded, ""))
            (rate(route.all_refused(), "warn"))
            td { (reasons(route)) }
        };
        (route.forwarded.rate + route.all_refused().rate, row)
    });
    table("Routes", &head, rows)
}

fn reasons(route: &Route) -> Markup {
    html! {
        @for (reason, count) in route.refused.iter().filter(|(_, count)| count.total > 0) {
            span.tag.warn[count.rate > 0.0] { (reason) " " (short(count.total as f64)) }
        }
    }
}

fn actions(figures: &Figures) -> Markup {
    let head = [
        "Action",
        "Limits",
        "#Allowed/s",
        "#Refused/s",
        "#Invalid/s",
        "#Refused in all",
    ];
    let rows = figures.actions.iter().map(|(name, action)| {
        let row = html! {
            td.name { (name) }
            td.quiet { @if action.limits.is_empty() { "none" } (action.limits.join(", ")) }
            (rate(action.allowed, ""))
            (rate(action.refused, "warn"))
            (rate(action.invalid, "bad"))
            td.number.quiet { (short(action.refused.total as f64)) }
        };
        (
            action.allowed.rate + action.refused.rate + action.invalid.rate,
            row,
        )
    });
    table("Actions", &head, rows)
}

fn services(figures: &Figures) -> Markup {
    let head = [
        "Service",
        "Endpoints",
        "#In flight",
        "#Limit found",
        "#Queue",
        "Throttle",
    ];
    let rows = figures.services.iter().map(|(name, service)| {
        let each = service.endpoints.values();
        let in_flight: f64 = each.map(|endpoint| endpoint.in_flight as f64).sum();
        let row = html! {
            td.name { (name) }
            td { (endpoints(service)) }
            td.number { (short(in_flight)) }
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
        };
        (in_flight, row)
    });
    table("Services", &head, rows)
}

fn endpoints(service: &Service) -> Markup {
    let mut all: Vec<(&String, &Endpoint)> = service.endpoints.iter().collect();
    all.sort_by_key(|(_, endpoint)| endpoint.unhealthy_at == 0);
    html! {
        @if all.is_empty() { span.bad { "none" } }
        @for (address, endpoint) in all.iter().take(MAX_ENDPOINTS) {
            @match (endpoint.healthy_at, endpoint.unhealthy_at) {
                (_, 0) => span.tag { (address) },
                (0, _) => span.tag.bad { (address) " is out" },
                (healthy, out) => span.tag.warn {
                    (address) " is out at " (out) " of " (healthy.saturating_add(out)) " gates"
                },
            }
        }
        @if all.len() > MAX_ENDPOINTS { span.quiet { "and " (all.len() - MAX_ENDPOINTS) " more" } }
    }
}

fn gates(figures: &Figures) -> Markup {
    let head = [
        "Host",
        "State",
        "#Version",
        "#Partitions",
        "#Backups",
        "#Forwarded/s",
        "#Refused/s",
    ];
    let rows = figures.gates.iter().map(|gate| {
        let row = html! {
            td.name { (gate.node) }
            @match &gate.problem {
                Some(problem) => td.bad { (problem) },
                None => td.good { "ready" },
            }
            td.number { (gate.version) }
            td.number { (gate.partitions) }
            td.number { (gate.backups) }
            (rate(gate.forwarded, ""))
            (rate(gate.refused, "warn"))
        };
        (f64::from(gate.problem.is_some()), row)
    });
    table("Gates", &head, rows)
}

/// Returns a table with the rows of the highest rank first. Titles of numbers begin with `#`.
fn table(title: &str, head: &[&str], rows: impl Iterator<Item = (f64, Markup)>) -> Markup {
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by(|a, b| b.0.total_cmp(&a.0));
    html! {
        @if !rows.is_empty() {
            h2 {
                (title)
                @if rows.len() > MAX_ROWS { span.quiet { "the busiest " (MAX_ROWS) " of " (rows.len()) } }
            }
            div.scroll {
                table.plain aria-label=(title) {
                    thead { tr {
                        @for name in head { th.number[name.starts_with('#')] { (name.trim_start_matches('#')) } }
                    } }
                    tbody { @for (_, row) in rows.iter().take(MAX_ROWS) { tr { (row) } } }
                }
            }
        }
    }
}

fn rate(count: Count, tone: &str) -> Markup {
    let tone = if count.rate > 0.0 { tone } else { "quiet" };
    html! { td class={ "number " (tone) } { (short(count.rate)) } }
}

/// Formats a number, with a decimal only if it is small and not whole.
fn short(number: f64) -> String {
    let decimals = usize::from(number < 9.95 && number.fract() != 0.0);
    // An empty sum is -0.0.
    format!("{:.decimals$}", number.abs())
}

#[cfg(test)]
mod tests {
    use weir_model::figures::{Action, Gate};

    use super::*;

    #[test]
    fn texts_of_gates_are_escaped_and_tables_are_bounded() {
        let hostile = "<script>alert(1)</script>";
        let route = |number: usize| {
            let route = Route {
                matches: hostile.to_owned(),
                forwarded: Count {
                    total: 1,
                    rate: number as f64,
                },
                ..Route::default()
            };
            (format!("route-{number}"), route)
        };
        let gate = Gate {
            problem: Some(hostile.to_owned()),
            ..Gate::default()
        };
        let figures = Figures {
            gates: vec![gate],
            actions: [(hostile.to_owned(), Action::default())].into(),
            routes: (0..=MAX_ROWS).map(route).collect(),
            ..Figures::default()
        };
        let page = content(&Ok(figures)).into_string();
        assert!(page.contains("&lt;script&gt;") && !page.contains("<script"));
        assert!(page.contains("route-200<") && !page.contains("route-0<"));
        assert!(page.contains("the busiest 200 of 201"));
        assert!(page.contains("Actions"));
    }
}
