//! The number of the release, which `Cargo.toml` sets. The chart, the images and the documents have copies of it.

use std::{collections::BTreeMap, fs};

use anyhow::Result;

use crate::{output, shell};

const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// The texts before a copy, each with the end of the paths in which they count.
const MARKS: [(&str, &str); 8] = [
    ("weir:", ""),
    ("weir-ratelimit:", ""),
    ("weir_", ""),
    ("weir-", ""),
    ("\nweir ", ".md"),
    ("image.version=\"", "Dockerfile"),
    ("\nversion: ", "Chart.yaml"),
    ("\nappVersion: \"", "Chart.yaml"),
];
const CHANGELOG: &str = "CHANGELOG.md";
/// The files that name other releases.
const HISTORY: [&str; 3] = [CHANGELOG, "docs/operate/upgrading.md", file!()];

/// Writes the number into all its copies.
pub(crate) fn write() -> Result<()> {
    for path in shell::listed_files()? {
        let file = shell::root().join(&path);
        if let Some(text) = fs::read_to_string(&file)
            .ok()
            .and_then(|text| corrected(&path, &text, RELEASE))
        {
            fs::write(file, text)?;
            output::note(&path);
        }
    }
    // The kernel program has a lock file of its own, which names crates of the workspace.
    shell::run(&mut shell::cargo(
        "update --workspace --manifest-path ebpf/xdp/Cargo.toml",
    ))?;
    output::success(&format!("all files name the release {RELEASE}"));
    Ok(())
}

/// Returns the number of files, and a problem for each one with another number.
pub(crate) fn check(files: &BTreeMap<String, String>) -> (usize, Vec<String>) {
    let outdated = files
        .iter()
        .filter(|(path, text)| corrected(path, text, RELEASE).is_some());
    let mut problems = Vec::from_iter(
        outdated
            .map(|(path, _)| format!("{path} names another release; run `cargo xtask version`")),
    );
    let start = format!("\n## {RELEASE}\n\n### Before you upgrade\n");
    if !files
        .get(CHANGELOG)
        .is_some_and(|text| text.contains(&start))
    {
        problems.push(format!(
            "{CHANGELOG} has no section that begins with {start:?}"
        ));
    }
    (files.len(), problems)
}

/// Returns the text with this release in all its copies, if that is a change.
fn corrected(path: &str, text: &str, release: &str) -> Option<String> {
    let marks = MARKS
        .iter()
        .filter(|(_, end)| path.ends_with(end) && !HISTORY.contains(&path));
    let corrected = marks.fold(text.to_owned(), |text, (mark, _)| {
        let parts = text
            .split(mark)
            .enumerate()
            .map(|(index, part)| match after_number(part) {
                Some(rest) if index > 0 => format!("{release}{rest}"),
                _ => part.to_owned(),
            });
        Vec::from_iter(parts).join(mark)
    });
    (corrected != text).then_some(corrected)
}

/// Returns the rest of a text that begins with three numbers and the dots between them.
fn after_number(text: &str) -> Option<&str> {
    let rest = text.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
    let number = text[..text.len() - rest.len()].trim_end_matches('.');
    (number.split('.').count() == 3).then(|| &text[number.len()..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_copies_change() {
        const PIECES: [&str; 8] = [
            "image: weir:N\n",
            "weir_N-1_amd64.deb ",
            "weir-N.tgz ",
            "\nversion: N ",
            "weir:8080 ",
            "weir-10.0.0.1 ",
            "1.2.3 ",
            "weir-zookeeper:3.8.0 ",
        ];
        for seed in 0..500 {
            let mut random = fastrand::Rng::with_seed(seed);
            let text = String::from_iter((0..4).filter_map(|_| random.choice(PIECES)));
            let [old, new] = ["0.9.0", "0.10.1"].map(|release| text.replace('N', release));
            assert_eq!(corrected(CHANGELOG, &old, "0.10.1"), None);
            assert_eq!(
                corrected("Chart.yaml", &old, "0.10.1"),
                (old != new).then_some(new),
                "seed {seed}"
            );
        }
    }

    #[test]
    fn an_old_copy_and_a_missing_section_are_problems() {
        let files = BTreeMap::from([("compose.yaml".to_owned(), "weir:0.0.1".to_owned())]);
        assert_eq!(check(&files).1.len(), 2);
    }
}
