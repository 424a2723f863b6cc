//! Rules for the lines of all files.

use super::{Finding, files::Files};

/// Maximum number of lines in a source file.
const MAX_LINES: usize = 1_000;

/// A rule for each file of one kind.
pub(super) struct Rule {
    pub name: &'static str,
    applies: fn(&str) -> bool,
    /// Returns the problems of a file, given its path and text.
    problems: fn(&str, &str) -> Vec<String>,
}

pub(super) const RULES: [Rule; 7] = [
    Rule {
        name: "crates inherit the workspace's lints",
        applies: is_manifest,
        problems: |_, text| {
            let inherits = !is_member(text) || text.contains("\n[lints]\nworkspace = true\n");
            Vec::from_iter((!inherits).then(|| "no `[lints] workspace = true`".to_owned()))
        },
    },
    Rule {
        name: "versions are in the workspace's manifest",
        applies: is_manifest,
        problems: |_, text| {
            if is_member(text) {
                versions(text)
            } else {
                Vec::new()
            }
        },
    },
    Rule {
        name: "files have a bounded size",
        applies: is_rust,
        problems: |_, text| {
            let lines = text.lines().count();
            let is_long = lines > MAX_LINES;
            Vec::from_iter(is_long.then(|| format!("{lines} lines; the maximum is {MAX_LINES}")))
        },
    },
    Rule {
        name: "names are meaningful",
        applies: is_rust,
        problems: |path, text| {
            let words = path.trim_end_matches(".rs").split(['/', '-', '_']);
            let empty = words.filter(|word| ["utils", "util", "helpers", "manager"].contains(word));
            let empty = empty.map(|word| format!("'{word}' does not describe the content"));
            empty.chain(lines_with(text, &[["fn g", "et_"]])).collect()
        },
    },
    Rule {
        name: "texts do not mention machines or unfinished work",
        applies: |path| !path.ends_with("Cargo.lock") && !path.ends_with(".svg"),
        problems: |_, text| {
            let words = [
                ["/wo", "rk/"],
                ["/ro", "ot/"],
                ["/ho", "me/"],
                ["/tmp/tar", "get"],
                [".inter", "nal/"],
                ["TO", "DO"],
                ["FIX", "ME"],
                ["HA", "CK:"],
            ];
            lines_with(text, &words).collect()
        },
    },
    Rule {
        // Some kernels refuse them, and the product does not use them.
        name: "tests do not need XDP live frames",
        applies: is_rust,
        problems: |_, text| {
            let words = [["xdp_live", "_frames"], ["XDP_LIVE", "_FRAMES"]];
            lines_with(text, &words).collect()
        },
    },
    Rule {
        name: "rows of tables follow a header",
        applies: |path| path.ends_with(".md"),
        problems: |_, text| stray_rows(text),
    },
];

impl Rule {
    /// Checks all files of this kind.
    pub(super) fn check(&self, files: &Files) -> Finding {
        let files = files.0.iter().filter(|(path, _)| (self.applies)(path));
        let problems = files.clone().flat_map(|(path, text)| {
            let problems = (self.problems)(path, text).into_iter();
            problems.map(move |problem| format!("{path}: {problem}"))
        });
        (files.count(), problems.collect())
    }
}

fn is_rust(path: &str) -> bool {
    path.ends_with(".rs")
}

fn is_manifest(path: &str) -> bool {
    path.ends_with("/Cargo.toml")
}

/// Returns whether a manifest inherits fields from the workspace.
fn is_member(manifest: &str) -> bool {
    manifest.contains("version.workspace = true")
}

/// Returns the dependencies that a member does not inherit from the workspace.
fn versions(manifest: &str) -> Vec<String> {
    let mut section = "";
    let mut problems = Vec::new();
    for line in manifest.lines() {
        if line.starts_with('[') {
            section = line;
        }
        let is_own = !["workspace = true", "path = "]
            .iter()
            .any(|way| line.contains(way));
        let names_dependency = section.ends_with("dependencies]") && line.contains(" = ");
        if names_dependency && is_own && !line.starts_with('#') {
            problems.push(format!("`{line}` must inherit its version"));
        }
    }
    problems
}

/// Returns a problem for each run of table rows without a header. Markdown shows such rows as plain text.
fn stray_rows(document: &str) -> Vec<String> {
    let mut is_code = false;
    let mut lines: Vec<(usize, &str)> = (1..).zip(document.lines()).collect();
    lines.retain(|(_, line)| {
        is_code ^= line.starts_with("```");
        !is_code
    });
    let tables = lines.split(|(_, line)| !line.starts_with("| "));
    tables
        .filter_map(|rows| match rows {
            [] => None,
            [_, (_, second), ..] if second.contains("---") => None,
            [(number, _), ..] => Some(format!("line {number} is a row outside a table")),
        })
        .collect()
}

/// Returns a problem for each line with one of the words. They are given in halves, so that this file does not
/// contain them.
fn lines_with(text: &str, words: &[[&str; 2]]) -> impl Iterator<Item = String> {
    let words = words.iter().map(|halves| halves.concat());
    let words: Vec<String> = words.filter(|word| text.contains(word)).collect();
    // Nearly every file has none of them, and a search in each line is slow.
    let searched = if words.is_empty() { "" } else { text };
    let lines = (1..).zip(searched.lines());
    lines.flat_map(move |(number, line)| {
        let found = words.iter().filter(|word| line.contains(word.as_str()));
        let found = found.map(|word| format!("line {number} has '{word}'"));
        found.collect::<Vec<_>>()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the rule that a file breaks, if any.
    fn broken(path: &str, text: &str) -> Option<&'static str> {
        let files = Files::from([(path, text)]);
        let broken = RULES.iter().filter(|rule| !rule.check(&files).1.is_empty());
        let names: Vec<_> = broken.map(|rule| rule.name).collect();
        assert!(names.len() <= 1, "{path}: {names:?}");
        names.first().copied()
    }

    #[test]
    fn each_rule_finds_its_problem_and_nothing_else() {
        let [lints, versions, size, names, neutral, live_frames, tables] =
            RULES.map(|rule| rule.name);
        let member = "[package]\nversion.workspace = true\n\n[lints]\nworkspace = true\n";
        let long = |lines| "x\n".repeat(lines);
        let with = |section: &str, line: &str| format!("{member}\n[{section}]\n{line}\n");
        let cases = [
            ("some/Cargo.toml", member.to_owned(), None),
            (
                "some/Cargo.toml",
                member.replace("[lints]", "[other]"),
                Some(lints),
            ),
            (
                "some/Cargo.toml",
                member.replace("\nworkspace", "\n# workspace"),
                Some(lints),
            ),
            (
                "some/Cargo.toml",
                with("dependencies", "a.workspace = true"),
                None,
            ),
            (
                "some/Cargo.toml",
                with("dependencies", "a = { workspace = true, optional = true }"),
                None,
            ),
            ("some/Cargo.toml", with("features", "version = \"1\""), None),
            (
                "some/Cargo.toml",
                with("dependencies", "a = \"1\""),
                Some(versions),
            ),
            (
                "some/Cargo.toml",
                with("dev-dependencies", "a = { version = \"1\" }"),
                Some(versions),
            ),
            (
                "some/Cargo.toml",
                with("build-dependencies", "a = \"1\""),
                Some(versions),
            ),
            ("a.rs", long(MAX_LINES), None),
            ("a.rs", long(MAX_LINES + 1), Some(size)),
            ("a.md", long(MAX_LINES + 1), None),
            ("a/src/bucket.rs", "fn level() {}".to_owned(), None),
            ("a/src/utils.rs", String::new(), Some(names)),
            ("a/src/limit_manager.rs", String::new(), Some(names)),
            (
                "a/src/bucket.rs",
                ["    pub const fn g", "et_level() {}"].concat(),
                Some(names),
            ),
            ("README.md", "cargo xtask demo\n".to_owned(), None),
            ("README.md", ["see /ho", "me/me"].concat(), Some(neutral)),
            ("README.md", ["// TO", "DO later"].concat(), Some(neutral)),
            ("Cargo.lock", ["/ro", "ot/"].concat(), None),
            (
                "a.rs",
                ["attrs.xdp_live", "_frames(64)"].concat(),
                Some(live_frames),
            ),
            ("a.rs", "socket.send(frames)".to_owned(), None),
            ("a.md", "```\n| 1\n```\n".to_owned(), None),
            ("a.md", "| a |\n| --- |\n| 1 |\n\nText.\n".to_owned(), None),
            (
                "a.md",
                "| a |\n| --- |\n\nText.\n| 1 |\n".to_owned(),
                Some(tables),
            ),
        ];
        for (path, text, expected) in cases {
            assert_eq!(broken(path, &text), expected, "{path}: {text}");
        }
    }
}
