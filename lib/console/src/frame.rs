//! The parts that all pages have: the head, the bar, and the list of keys.

use axum::response::Html;
use maud::{DOCTYPE, Markup, html};

use crate::files::place;

/// The program that serves the console.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Host {
    /// A node, which shows its fleet.
    Node,
    /// A gate without a node, which shows itself.
    Gate,
}

/// The frame of a page.
#[derive(Clone, Copy, Debug)]
pub struct Frame {
    pub(crate) host: Host,
    /// True if the client has logged in, and so can log out.
    pub(crate) has_session: bool,
}

impl Frame {
    /// Returns a page with this content below the bar. The scripts read `view` and `name`.
    pub fn page(self, title: &str, view: &str, name: &str, content: Markup) -> Html<String> {
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (title) " · Weir" }
                    link rel="icon" href=(place("icon.svg"));
                    link rel="stylesheet" href=(place("uplot.css"));
                    link rel="stylesheet" href=(place("console.css"));
                    script src=(place("theme.js")) {}
                    @if matches!(view, "limit" | "requests") {
                        script src=(place("uplot.js")) defer {}
                    }
                    script src=(place("console.js")) type="module" {}
                }
                body data-view=(view) data-name=(name) {
                    (bar(self.host, view))
                    (content)
                    (keys(self.has_session))
                }
            }
        };
        Html(page.into_string())
    }
}

fn bar(host: Host, view: &str) -> Markup {
    let changes = ("/changes", "Changes", ["changes", ""]);
    let requests = ("/requests", "Requests", ["requests", ""]);
    let customers = ("/customers", "Customers", ["customers", ""]);
    let experiments = ("/experiments", "Experiments", ["experiments", ""]);
    let places: &[_] = match host {
        Host::Node => &[
            ("/", "Packets", ["limits", "limit"]),
            ("/nodes", "Nodes", ["nodes", "node"]),
            changes,
            requests,
            experiments,
            ("/bans", "Bans", ["bans", ""]),
            customers,
        ],
        Host::Gate => &[requests, changes, customers, experiments],
    };
    html! {
        header.bar {
            a.brand href="/" { img src=(place("icon.svg")) alt="" width="20" height="20"; "Weir" }
            @if view != "login" {
                nav {
                    @for &(href, text, views) in places {
                        a href=(href) aria-current=[views.contains(&view).then_some("page")] { (text) }
                    }
                }
            }
            span.space {}
            output #live .live {}
            button #theme type="button" title="Dark, light, or as the system (t)" {}
            button #help type="button" title="Keys (?)" { "?" }
        }
        noscript { p.notice { "This page needs JavaScript, which is disabled." } }
    }
}

fn keys(has_session: bool) -> Markup {
    let keys = [
        ("j k ↓ ↑", "next, previous row"),
        ("Enter", "open it"),
        ("Backspace", "back to the list"),
        ("/", "filter"),
        ("Esc", "clear the filter, close this"),
        ("s", "sort by the next column"),
        ("1 2 3 …", "the pages, in the order of the bar"),
        ("t", "dark, light, as the system"),
        ("?", "this"),
    ];
    html! {
        dialog #keys aria-label="Keys" {
            h2 { "Keys" }
            dl {
                @for (key, what) in keys { dt { kbd { (key) } } dd { (what) } }
            }
            form method="dialog" { button { "Close" } }
            @if has_session {
                form method="post" action="/logout" { button.link { "Log out" } }
            }
        }
    }
}
