//! Links between documents, and the table of contents.

use std::collections::{BTreeMap, BTreeSet};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use super::{Finding, files::Files};

/// The pages that together list all pages of the manual.
const INDEXES: [&str; 2] = ["docs/README.md", "docs/internals/adr/README.md"];

#[derive(Default)]
struct Page {
    anchors: BTreeSet<String>,
    /// The targets of links and pictures within the repository, each as a path and an anchor or nothing.
    links: Vec<(String, String)>,
}

/// Checks that each link leads to one of `paths` and to an anchor there, and that an index lists each page of the manual.
pub(super) fn check(files: &Files, paths: &[String]) -> Finding {
    let documents = files.0.iter().filter(|(path, _)| path.ends_with(".md"));
    let pages =
        BTreeMap::from_iter(documents.map(|(path, text)| (path.as_str(), Page::read(path, text))));
    let exists = |target: &str| {
        paths.iter().any(|path| {
            path.strip_prefix(target)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })
    };
    let indexes = INDEXES.iter().filter_map(|path| pages.get(path));
    let listed = BTreeSet::from_iter(
        indexes
            .flat_map(|page| &page.links)
            .map(|(target, _)| target.as_str()),
    );
    let mut problems = Vec::new();
    for (path, page) in &pages {
        for (target, anchor) in &page.links {
            if !exists(target) {
                problems.push(format!("{path}: {target} does not exist"));
            } else if !anchor.is_empty()
                && pages
                    .get(&**target)
                    .is_none_or(|page| !page.anchors.contains(anchor))
            {
                problems.push(format!("{path}: {target} has no anchor #{anchor}"));
            }
        }
        if path.starts_with("docs/") && *path != INDEXES[0] && !listed.contains(path) {
            problems.push(format!("{path} is not in {}", INDEXES[0]));
        }
    }
    (pages.values().map(|page| page.links.len()).sum(), problems)
}

impl Page {
    fn read(path: &str, text: &str) -> Self {
        let mut page = Self::default();
        let mut words = String::new();
        for event in Parser::new_ext(text, Options::ENABLE_TABLES) {
            match event {
                Event::Start(Tag::Heading { .. }) => words.clear(),
                Event::Text(text) | Event::Code(text) => words += &text,
                Event::End(TagEnd::Heading(_)) => page.add_anchor(&anchor(&words)),
                Event::Html(html) | Event::InlineHtml(html) => {
                    let ids = html
                        .split("<a id=\"")
                        .skip(1)
                        .filter_map(|rest| rest.split('"').next());
                    page.anchors.extend(ids.map(str::to_owned));
                }
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. })
                    if !dest_url.contains([':', '@']) =>
                {
                    let (target, anchor) = dest_url.split_once('#').unwrap_or((&dest_url, ""));
                    page.links.push((resolved(path, target), anchor.to_owned()));
                }
                _ => {}
            }
        }
        page
    }

    /// Numbers a repeated anchor, as GitHub does.
    fn add_anchor(&mut self, anchor: &str) {
        let mut numbered = anchor.to_owned();
        let mut repeats = 0;
        while !self.anchors.insert(numbered) {
            repeats += 1;
            numbered = format!("{anchor}-{repeats}");
        }
    }
}

/// Returns the anchor of a heading.
pub(super) fn anchor(heading: &str) -> String {
    let words = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = |letter: &char| letter.is_alphanumeric() || " -_".contains(*letter);
    let anchor: String = words.chars().filter(kept).collect();
    anchor.replace(' ', "-")
}

/// Returns the path from the repository's root to the target of a link in a page.
fn resolved(page: &str, target: &str) -> String {
    let mut names = Vec::from_iter(page.split('/'));
    names.pop_if(|_| !target.is_empty());
    for name in target.split_terminator('/').filter(|name| *name != ".") {
        if name != ".." || names.pop_if(|last| *last != "..").is_none() {
            names.push(name);
        }
    }
    names.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(index: &str) -> Vec<String> {
        let page =
            "# A `key`: (new)\n## Twice\n## Twice\n```\n# Code\n```\nMoved <a id=\"old\"></a>";
        let files = Files::from([(INDEXES[0], index), ("docs/start/a.md", page)]);
        check(
            &files,
            &[INDEXES[0], "docs/start/a.md", "deploy/a.png"].map(str::to_owned),
        )
        .1
    }

    #[test]
    fn links_need_their_files_and_anchors() {
        let count = |target: &str| {
            problems(&format!(
                "# Top\n[a](start/a.md) `[b](code)` [two\nlines]({target})"
            ))
            .len()
        };
        for good in [
            "#top",
            "start/a.md#a-key-new",
            "./start/a.md#twice-1",
            "start/a.md#old",
            "../deploy/",
            "../deploy/a.png",
            "https://example.org/#x",
        ] {
            assert_eq!(count(good), 0, "{good}");
        }
        for bad in [
            "#twice",
            "a.md",
            "start/a.md#code",
            "start/a.md#twice-2",
            "../dep",
            "../../deploy",
            "/deploy",
        ] {
            assert_eq!(count(bad), 1, "{bad}");
        }
    }

    #[test]
    fn each_page_is_in_the_table_of_contents() {
        assert_eq!(problems(""), ["docs/start/a.md is not in docs/README.md"]);
    }
}
