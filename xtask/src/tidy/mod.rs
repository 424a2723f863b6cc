//! Automatic checks of architecture and style that rustc, Clippy and cargo do not have.
//!
//! Each check is a pure function, so tests can pass it invalid input.

mod architecture;
mod crates;
mod documents;
mod features;
mod files;
mod links;
mod test_programs;
mod text;

use anyhow::Result;

pub(crate) use self::test_programs::begins_test;
use self::{crates::Crates, files::Files};
use crate::{metadata, output, release_number, shell, tally::Tally};

/// Number of checked items, and a line for each problem.
type Finding = (usize, Vec<String>);

/// Runs all checks. Returns false if one found a problem.
pub(crate) fn run() -> Result<bool> {
    let tally = tally()?;
    println!("{} passed, {} failed", tally.passed, tally.failed);
    Ok(tally.failed == 0)
}

/// Runs all checks and counts the results.
pub(crate) fn tally() -> Result<Tally> {
    let files = Files::tracked()?;
    let paths = Vec::from_iter(
        shell::listed_files()?
            .into_iter()
            .filter(|path| shell::root().join(path).exists()),
    );
    let metadata = metadata::read()?;
    let crates = Crates::read(&metadata, &files);
    let mut checks: Vec<(&str, Finding)> = vec![
        (
            "dependencies follow the architecture",
            architecture::check_edges(&metadata),
        ),
        ("top-level modules form no circle", crates.check_circles()),
        (
            "crates without unsafe code forbid it",
            crates.check_unsafe(),
        ),
        (
            "pure crates build without std",
            architecture::check_builds_without_std(),
        ),
        (
            "the checks build libraries as the package does",
            features::check()?,
        ),
        (
            "test files belong to a test program",
            test_programs::check_listed(&metadata, &files),
        ),
        (
            "targets without a harness have no tests",
            test_programs::check_disabled(&metadata, &files),
        ),
        (
            "links and anchors exist, and the manual lists its pages",
            links::check(&files, &paths),
        ),
        (
            "files name the release of Cargo.toml",
            release_number::check(&files.0),
        ),
        ("attacks have tests", documents::check_attacks(&files)),
        (
            "alerts have tests and a section in the runbook",
            documents::check_alerts(&files),
        ),
    ];
    checks.extend(
        text::RULES
            .iter()
            .map(|rule| (rule.name, rule.check(&files))),
    );
    let mut tally = Tally::default();
    for (name, (checked, problems)) in checks {
        // A check without input is broken.
        let passed = problems.is_empty() && checked > 0;
        tally += Tally::of(passed);
        let show = if passed {
            output::success
        } else {
            output::failure
        };
        show(&format!("{name}: {checked} checked"));
        problems.iter().for_each(|problem| output::note(problem));
    }
    Ok(tally)
}
