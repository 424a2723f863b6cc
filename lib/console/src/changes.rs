//! The page about the versions of both documents.

use std::{
    collections::{BTreeMap, btree_map},
    time::Duration,
};

use maud::{Markup, html};
use tokio::time::Instant;
use weir_proto::admin::v1;
use weir_system::unix_time;

use crate::{
    differences::Differences,
    frame::Host,
    source::{Document, Source},
    table::{name, span, text},
};

/// Maximum number of versions of each document on the page, latest first.
const MAX_VERSIONS: usize = 200;
/// The time after which one request begins no further comparison. The page's next request goes on.
const COMPARISON_TIME: Duration = Duration::from_millis(500);

/// The differences of the listed versions. A number can return after a loss of data, so the key also has the time.
#[derive(Debug, Default)]
pub(crate) struct Changes(BTreeMap<(Document, u64, i64), Differences>);

struct Entry {
    document: Document,
    version: v1::Version,
    /// The number of the version before it, if that is still stored.
    previous: Option<u64>,
}

impl Entry {
    const fn key(&self) -> (Document, u64, i64) {
        (
            self.document,
            self.version.version,
            self.version.stored_at_ms,
        )
    }
}

impl Changes {
    /// Returns the content of the page.
    pub(crate) async fn content(&mut self, source: &impl Source, host: Host) -> Markup {
        let (entries, problems) = entries(source).await;
        self.0
            .retain(|key, _| entries.iter().any(|entry| entry.key() == *key));
        let end = Instant::now() + COMPARISON_TIME;
        let mut shown = Vec::new();
        for entry in &entries {
            shown.push(version(entry, self.compare(source, entry, end).await, host));
        }
        html! {
            main #figures data-slow {
                h1 { "Changes" }
                (crate::rejected::notices(&[]))
                @for problem in &problems { p.notice { (text(problem)) } }
                p.quiet {
                    @match host {
                        Host::Gate => "These are the revisions that the gate has read since its start.",
                        Host::Node if !entries.is_empty() => {
                            code { "weir rollback REVISION" } " activates an earlier revision of the packet limits file again. Add "
                            code { "--document requests" } " for the requests file."
                        },
                        Host::Node => @if problems.is_empty() {
                            "No file has been applied yet. Use " code { "weir apply FILE" } "."
                        },
                    }
                }
                div.changes { @for one in shown { (one) } }
            }
        }
    }

    async fn compare(
        &mut self,
        source: &impl Source,
        entry: &Entry,
        end: Instant,
    ) -> Result<&Differences, String> {
        if let btree_map::Entry::Vacant(place) = self.0.entry(entry.key()) {
            let previous = entry
                .previous
                .ok_or("the revision before it is no longer stored")?;
            if Instant::now() > end {
                return Err("comparing…".to_owned());
            }
            let found = source
                .differences(entry.document, previous, entry.version.version)
                .await?;
            place.insert(found);
        }
        Ok(&self.0[&entry.key()])
    }
}

/// Returns the versions of both documents, latest first, and the reasons why some are missing.
async fn entries(source: &impl Source) -> (Vec<Entry>, Vec<String>) {
    let mut entries = Vec::new();
    let mut problems = Vec::new();
    for document in [Document::Packets, Document::Requests] {
        let versions = source.versions(document).await.unwrap_or_else(|problem| {
            problems.push(problem);
            Vec::new()
        });
        for (index, version) in versions.iter().enumerate().take(MAX_VERSIONS) {
            let previous = versions.get(index + 1).map(|previous| previous.version);
            entries.push(Entry {
                document,
                version: version.clone(),
                previous: previous.or((version.version == 1).then_some(0)),
            });
        }
    }
    entries.sort_by_key(|entry| std::cmp::Reverse(entry.version.stored_at_ms));
    problems.dedup();
    (entries, problems)
}

fn version(
    Entry {
        document, version, ..
    }: &Entry,
    differences: Result<&Differences, String>,
    host: Host,
) -> Markup {
    let stored = Duration::from_millis(version.stored_at_ms.try_into().unwrap_or(0));
    html! {
        article.now[version.in_force] {
            header {
                b {
                    @match document { Document::Packets => "Packet limits file", Document::Requests => "Requests file" }
                    ", revision " (version.version)
                }
                span { (state(version)) }
                span.by {
                    @match (&version.author, version.restores) {
                        (Some(by), _) => (author(by)),
                        (None, Some(_)) => span.quiet { "by nobody: the revision before was not confirmed" },
                        (None, None) => @if host == Host::Node { span.quiet { "author unknown" } },
                    }
                }
                time data-ms=(version.stored_at_ms) { (span(unix_time().saturating_sub(stored))) " ago" }
            }
            @match differences {
                Ok(Differences(lines)) => pre { (lines) },
                Err(reason) => pre.quiet { (text(&reason)) },
            }
        }
    }
}

fn state(version: &v1::Version) -> Markup {
    html! {
        @match version.confirm_within_ms {
            Some(left) => span.warn { "on trial, " (left / 1_000) " s left to confirm" },
            None if version.in_force => span.good { "in force" },
            None => span.quiet { "replaced" },
        }
        @if let Some(by) = &version.confirmed_by { span.quiet { " · confirmed " (author(by)) } }
        @match version.restores {
            Some(0) => span.quiet { " · no limits again" },
            Some(restored) => span.quiet { " · revision " (restored) " again" },
            None => {},
        }
    }
}

fn author(author: &v1::Author) -> Markup {
    html! {
        "by " (name(&author.name))
        @if !author.certified {
            " " small.quiet title="The client gave this name; no certificate confirms it." { "unproved" }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authors_and_errors_are_escaped() {
        let hostile = "\"><script>alert(1)</script>&'";
        let author = Some(v1::Author {
            name: hostile.to_owned(),
            certified: false,
        });
        let entry = Entry {
            document: Document::Packets,
            version: v1::Version {
                confirmed_by: author.clone(),
                author,
                ..v1::Version::default()
            },
            previous: None,
        };
        let page = version(&entry, Err(hostile.to_owned()), Host::Node).into_string();
        assert!(!page.contains("<script>"), "{page}");
        assert_eq!(
            page.matches(">&quot;&gt;&lt;script&gt;").count(),
            3,
            "{page}"
        );
    }
}
