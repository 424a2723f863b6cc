//! The order of the parts on each page.

use maud::{Markup, html};
use weir_traffic::figures::Figures;

use super::{
    keys::{KEYS_OF_ALL_LIMITS, MAX_KEYS},
    view::{NO_ROUTE, View},
};
use crate::{frame::Host, table::text};

/// A group of lines in the history, the title of its chart, and its unit.
type Chart = [&'static str; 3];

const TRAFFIC: &[Chart] = &[
    ["outcomes", "Requests", "per second"],
    ["errors", "Errors", "%"],
    ["reasons", "Refused or failed", "per second"],
    ["latency", "Latency", "ms"],
];
const DECISIONS: &[Chart] = &[["decisions", "Decisions", "per second"]];

/// The subject of a page.
pub(crate) enum Subject {
    All,
    Route(String),
    Service(String),
    Limit(String),
}

impl Subject {
    pub(crate) fn title(&self) -> String {
        match self {
            Self::All => "Requests".to_owned(),
            Self::Route(name) if name == NO_ROUTE => "Requests without a route".to_owned(),
            Self::Route(name) => format!("Route {}", text(name)),
            Self::Service(name) => format!("Service {}", text(name)),
            Self::Limit(name) => format!("Request limit {}", text(name)),
        }
    }
}

impl View {
    /// Returns the content of a page. The script loads it again and again.
    pub(crate) fn content(&self, subject: &Subject, figures: &Result<Figures, String>) -> Markup {
        let parts = |figures| match subject {
            Subject::All => Some(self.overview(figures)),
            Subject::Route(name) => self.route(figures, if name == NO_ROUTE { "" } else { name }),
            Subject::Service(name) => self.service(figures, name),
            Subject::Limit(name) => self.limit(figures, name),
        };
        html! {
            main #figures {
                div.title { h1 { (subject.title()) } (self.tools()) }
                @match figures {
                    Err(reason) => p.notice { (text(reason)) },
                    Ok(figures) if figures.gates.is_empty() => {
                        p.quiet { "No host runs a gate. Start " code { "weir-gate" } " beside a node." }
                    },
                    Ok(figures) => {
                        div { (self.gaps(figures)) }
                        @if let Some(parts) = parts(figures) { (parts) }
                        @else { p.notice { "The requests file in force has nothing of this name." } }
                    },
                }
            }
        }
    }

    fn overview(&self, figures: &Figures) -> Markup {
        html! {
            @if !figures.routes.is_empty() {
                (self.headlines(&figures.all_routes()))
                div { (self.failures(figures)) }
                (charts("all", TRAFFIC))
            }
            div #routes { (self.routes(figures.routes.iter())) }
            div #clients { (self.keys(figures.limits.iter().filter(|(_, limit)| !limit.is_shadow), KEYS_OF_ALL_LIMITS)) }
            div { (self.limits(figures.limits.iter())) }
            div { (self.actions(figures)) }
            div { (self.services(figures)) }
            div { (self.endpoints(figures.services.iter())) }
            @if self.host == Host::Node { div #gates { (self.gates(figures)) } }
        }
    }

    fn route(&self, figures: &Figures, name: &str) -> Option<Markup> {
        let (name, route) = figures.routes.get_key_value(name)?;
        Some(html! {
            (self.headlines(route))
            (charts(&format!("route/{name}"), TRAFFIC))
            (self.routes([(name, route)].into_iter()))
            (self.reasons(route))
            (self.endpoints(figures.services.get_key_value(&route.service).into_iter()))
        })
    }

    fn service(&self, figures: &Figures, name: &str) -> Option<Markup> {
        let sum = figures.routes_by_service().remove(name)?;
        Some(html! {
            (self.headlines(&sum))
            (charts(&format!("service/{name}"), TRAFFIC))
            (self.endpoints(figures.services.get_key_value(name).into_iter()))
            (self.reasons(&sum))
            (self.routes(figures.routes.iter().filter(|(_, route)| route.service == name)))
        })
    }

    fn limit(&self, figures: &Figures, name: &str) -> Option<Markup> {
        let entry = figures.limits.get_key_value(name)?;
        Some(html! {
            (charts(&format!("limit/{name}"), DECISIONS))
            (self.limits([entry].into_iter()))
            (self.keys([entry].into_iter(), MAX_KEYS))
        })
    }
}

/// Returns the places of charts, which the script fills.
fn charts(subject: &str, charts: &[Chart]) -> Markup {
    html! {
        div.history data-keep data-subject=(subject) {
            @for [group, title, unit] in charts {
                figure data-group=(group) { figcaption { (title) span.quiet { (unit) } } }
            }
        }
    }
}
