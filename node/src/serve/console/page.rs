//! The static part of the pages. Scripts fill in the live data.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::response::{Html, IntoResponse};
use maud::{DOCTYPE, Markup, html};
use weir_proto::admin::v1;

use super::files::place;

/// Number of versions that a page lists, latest first.
const MAX_VERSIONS: usize = 200;

/// The subject of a live page.
#[derive(Debug)]
pub(super) enum PageSubject {
    Limits,
    Nodes,
    Limit(String),
    Node(String),
}

/// The console's access mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::serve) enum AccessMode {
    /// No token is needed, so there is no log-out.
    Public,
    /// A token is needed, so the client has logged in and can log out.
    LoggedIn,
}

/// Returns true if `path` is a page for people, rather than data for a script.
pub(in crate::serve) fn is_page(path: &str) -> bool {
    !path.starts_with("/events") && !path.starts_with("/past")
}

/// Returns a page with live data.
pub(super) fn live(about: &PageSubject, access_mode: AccessMode) -> impl IntoResponse + use<> {
    let (view, name) = match about {
        PageSubject::Limits => ("limits", ""),
        PageSubject::Nodes => ("nodes", ""),
        PageSubject::Limit(name) => ("limit", name.as_str()),
        PageSubject::Node(name) => ("node", name.as_str()),
    };
    let content = match about {
        PageSubject::Limits | PageSubject::Nodes => list(view),
        PageSubject::Limit(name) => limit(name),
        PageSubject::Node(name) => html! {
            h1 { (name) " " span #facts .quiet {} }
            (list("limits of this node"))
        },
    };
    let title = if name.is_empty() { view } else { name };
    let content = html! { (strip()) main { (content) } };
    page(title, view, name, content, access_mode)
}

/// Returns a page with this content below the bar.
pub(super) fn page(
    title: &str,
    view: &str,
    name: &str,
    content: Markup,
    access_mode: AccessMode,
) -> Html<String> {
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
                @if view == "limit" {
                    script src=(place("uplot.js")) defer {}
                }
                script src=(place("console.js")) type="module" {}
            }
            body data-view=(view) data-name=(name) {
                (bar(view))
                (content)
                (keys(access_mode))
            }
        }
    };
    Html(page.into_string())
}

fn bar(view: &str) -> Markup {
    let places = [
        ("/", "Limits", ["limits", "limit"]),
        ("/nodes", "Nodes", ["nodes", "node"]),
        ("/changes", "Changes", ["changes", ""]),
        ("/requests", "Requests", ["requests", ""]),
        ("/experiments", "Experiments", ["experiments", ""]),
    ];
    html! {
        header.bar {
            a.brand href="/" { img src=(place("icon.svg")) alt="" width="20" height="20"; "Weir" }
            @if view != "login" {
                nav {
                    @for (href, text, views) in places {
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

/// The summary of the fleet.
fn strip() -> Markup {
    let facts = [
        ("promise", "Promise"),
        ("leader", "Leader"),
        ("zookeeper", "ZooKeeper"),
        ("members", "Members"),
        ("policy", "Policy"),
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

fn limit(name: &str) -> Markup {
    html! {
        h1 { (name) " " span #facts .quiet {} }
        section.numbers #numbers {}
        div.charts {
            figure {
                figcaption { "The fleet" span.quiet #fleet-unit {} span.legend #fleet-legend {} }
                div #fleet-chart .chart {}
            }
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

fn keys(access_mode: AccessMode) -> Markup {
    let keys = [
        ("j k ↓ ↑", "next, previous row"),
        ("Enter", "open it"),
        ("Backspace", "back to the list"),
        ("/", "filter"),
        ("Esc", "clear the filter, close this"),
        ("s", "sort by the next column"),
        ("1 to 5", "limits, nodes, changes, requests, experiments"),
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
            @if access_mode == AccessMode::LoggedIn {
                form method="post" action="/logout" { button.link { "Log out" } }
            }
        }
    }
}

/// Returns the log-in form.
pub(in crate::serve) fn login(is_wrong: bool) -> impl IntoResponse {
    let content = html! {
        main.login {
            form method="post" action="/login" enctype="text/plain" {
                h1 { "Log in" }
                label for="token" { "Token" }
                // This field helps password managers. It has no name, so it is not submitted.
                input value="weir" autocomplete="username" hidden;
                input #token name="token" type="password" autocomplete="current-password" required autofocus;
                @if is_wrong {
                    p.bad role="alert" { "This is not the token of this node." }
                }
                button { "Log in" }
                p.quiet { "The first line of the file that " code { "[http] token_file" } " names." }
            }
        }
    };
    // The client has not logged in yet.
    page("log in", "login", "", content, AccessMode::Public)
}

/// Returns the page with the versions of the policy.
pub(super) fn changes(
    versions: Result<&[v1::Version], &str>,
    access_mode: AccessMode,
) -> impl IntoResponse + use<> {
    let content = html! {
        main {
            h1 { "Changes" }
            @match versions {
                Err(reason) => p.notice { (reason) },
                Ok([]) => p.quiet {
                    "No policy has been applied yet. Use " code { "weir apply FILE" } "."
                },
                Ok(versions) => {
                    table.plain.changes {
                        thead { tr {
                            th { "Version" } th { "Stored" } th { "By" } th.wide { "State" }
                        } }
                        tbody {
                            @for version in versions.iter().take(MAX_VERSIONS) { (change(version)) }
                        }
                    }
                    p.quiet {
                        code { "weir rollback VERSION" } " activates an earlier one again."
                    }
                }
            }
        }
    };
    page("changes", "changes", "", content, access_mode)
}

fn change(version: &v1::Version) -> Markup {
    let stored = UNIX_EPOCH + Duration::from_millis(version.stored_at_ms.try_into().unwrap_or(0));
    let ago = SystemTime::now().duration_since(stored).unwrap_or_default();
    html! {
        tr.now[version.in_force] {
            td.number { (version.version) }
            td.when { time data-ms=(version.stored_at_ms) { (span(ago)) " ago" } }
            td.by {
                @match (&version.author, version.restores) {
                    (Some(author), _) => {
                        (author.name) " "
                        @if !author.certified { (unproved()) }
                    },
                    (None, Some(_)) => span.quiet { "nobody: it was not confirmed" },
                    (None, None) => span.quiet { "unknown" },
                }
            }
            td.wide {
                @match version.confirm_within_ms {
                    Some(left) => span.warn { "on trial, " (left / 1_000) " s left to confirm" },
                    None if version.in_force => span.good { "in force" },
                    None => span.quiet { "replaced" },
                }
                @if let Some(by) = &version.confirmed_by {
                    span.quiet { " · confirmed by " (by.name) }
                    @if !by.certified { " " (unproved()) }
                }
                @match version.restores {
                    Some(0) => span.quiet { " · no limits again" },
                    Some(restored) => span.quiet { " · version " (restored) " again" },
                    None => {},
                }
            }
        }
    }
}

fn unproved() -> Markup {
    html! {
        small.quiet title="The client gave this name; no certificate confirms it." { "unproved" }
    }
}

/// Formats a time in its largest useful unit.
pub(super) fn span(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;

    use super::*;

    async fn text(page: impl IntoResponse) -> String {
        let body = page.into_response().into_body();
        let bytes = to_bytes(body, 1 << 20).await.expect("a page");
        String::from_utf8(bytes.to_vec()).expect("text")
    }

    #[tokio::test]
    async fn names_are_escaped() {
        let hostile = "\"><script>alert(1)</script>&'";
        for about in [
            PageSubject::Limit(hostile.to_owned()),
            PageSubject::Node(hostile.to_owned()),
        ] {
            let page = text(live(&about, AccessMode::LoggedIn)).await;
            assert!(!page.contains("<script>"), "{page}");
            assert!(page.contains("&lt;script&gt;"), "{page}");
        }
        let somebody = Some(v1::Author {
            name: hostile.to_owned(),
            certified: false,
        });
        let asked_for = v1::Version {
            author: somebody.clone(),
            ..v1::Version::default()
        };
        let confirmed = v1::Version {
            confirmed_by: somebody,
            ..v1::Version::default()
        };
        for page in [
            changes(Err(hostile), AccessMode::Public),
            changes(Ok(&[asked_for]), AccessMode::Public),
            changes(Ok(&[confirmed]), AccessMode::Public),
        ] {
            let page = text(page).await;
            assert!(!page.contains("<script>"), "{page}");
            assert!(page.contains("&lt;script&gt;"), "{page}");
        }
    }

    #[tokio::test]
    async fn pages_have_no_inline_scripts() {
        let pages = [
            text(live(&PageSubject::Limits, AccessMode::LoggedIn)).await,
            text(live(
                &PageSubject::Limit("a".to_owned()),
                AccessMode::LoggedIn,
            ))
            .await,
            text(changes(Ok(&[v1::Version::default()]), AccessMode::LoggedIn)).await,
            text(login(true)).await,
        ];
        for page in pages {
            let scripts = page.matches("<script").count();
            assert_eq!(page.matches("<script src=\"/static/").count(), scripts);
            for word in [
                "style=",
                "onclick",
                "onload",
                "http:",
                "https:",
                "javascript:",
            ] {
                assert!(!page.contains(word), "{word} in {page}");
            }
        }
    }
}
