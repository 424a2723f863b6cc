//! The static part of the pages about packets. Scripts fill in the live data.

use axum::response::Html;
use maud::{Markup, html};
use weir_console::Frame;
use weir_model::names::{clipped, printable};

/// Maximum length of a heading, in characters. The names of limits and nodes are shorter.
const MAX_TITLE_CHARS: usize = 255;

/// The subject of a live page.
#[derive(Debug)]
pub(super) enum PageSubject {
    Limits,
    Nodes,
    Limit(String),
    Node(String),
}

/// Returns a page with live data.
pub(super) fn live(about: &PageSubject, frame: Frame) -> Html<String> {
    let (view, name) = match about {
        PageSubject::Limits => ("limits", ""),
        PageSubject::Nodes => ("nodes", ""),
        PageSubject::Limit(name) => ("limit", name.as_str()),
        PageSubject::Node(name) => ("node", name.as_str()),
    };
    let title = match about {
        PageSubject::Limits => "Packets".to_owned(),
        PageSubject::Nodes => "Nodes".to_owned(),
        _ => printable(&clipped(name, MAX_TITLE_CHARS)),
    };
    let content = match about {
        PageSubject::Limits => html! {
            div #request-notices role="status" {}
            h1 { "Packet limits" }
            (list("packet limits"))
        },
        PageSubject::Nodes => html! { h1 { (title) } (list(view)) },
        PageSubject::Limit(name) => limit(&title, name),
        PageSubject::Node(_) => html! {
            h1 { (title) " " span #facts .quiet {} }
            (list("limits of this node"))
        },
    };

    let content = html! { (strip()) main { (content) } };
    frame.page(&title, view, name, content)
}

/// The summary of the fleet.
fn strip() -> Markup {
    let facts = [
        ("promise", "Promise"),
        ("leader", "Leader"),
        ("zookeeper", "ZooKeeper"),
        ("members", "Members"),
        ("policy", "Packet limits file"),
    ];
    html! {
        dl #fleet .strip aria-live="off" {
            @for (id, name) in facts {
                div id=(id) { dt { (name) } dd { "\u{2026}" } dd.more { "\u{a0}" } }
            }
        }
        p #lapse .notice.bad role="status" hidden {}
        p #notice .notice role="status" hidden {}
    }
}

/// A table with its filter and order.
fn list(what: &str) -> Markup {
    html! {
        div.tools {
            input #search type="search" placeholder="Filter by name" aria-label={ "Filter " (what) }
                autocomplete="off" spellcheck="false";
            select #sort aria-label="Sort by" {}
            output #count .quiet {}
        }
        div #list .list role="table" aria-label=(what) {}
    }
}

fn limit(title: &str, name: &str) -> Markup {
    html! {
        h1 { (title) " " span #facts .quiet {} }
        section.numbers #numbers {}
        div.history data-subject={ "packets/" (name) } {
            figure data-group="decisions" { figcaption { "The fleet" span.quiet #fleet-unit {} } }
            figure {
                figcaption { "This host, last minutes" span.quiet #host-unit {} }
                div #host-chart .chart {}
                p #host-notice .quiet hidden {}
            }
        }
        h2 { "Nodes" }
        (list("nodes of this limit"))
        div.pair {
            section {
                h2 { "Heaviest sources " span.quiet #seen-by {} }
                table #sources .plain {}
            }
            section {
                h2 { "This host, by minute" }
                table #minutes .plain {}
            }
        }
    }
}
