//! `cargo xtask check` and `cargo xtask test`.
//!
//! Both copy the checkout into the machine's [`cache`], and run [`suites`] there. `test` runs all of them. `check`
//! runs those whose [`inputs`] have changed since their [`receipts`]. The [`runner`] builds what each suite needs,
//! and starts it when the [`schedule`] has room.

mod build;
mod cache;
mod inputs;
mod libtest;
mod memory;
mod process;
mod receipts;
mod references;
mod report;
mod runner;
mod schedule;
mod snapshot;
mod steps;
mod suite;
mod suites;
#[cfg(test)]
mod tests;
mod workspace;

use std::{
    process::exit,
    time::{Duration, Instant},
};

use anyhow::Result;
use clap::Args;

use self::{
    cache::Cache,
    inputs::Inputs,
    receipts::Receipts,
    runner::Deadline,
    snapshot::Snapshot,
    suite::{Role, Suite},
    workspace::Workspace,
};
use crate::{
    metadata, output,
    setup::{self, Need},
    shell,
};

/// Time after which `check` starts no further suite.
const TIME_LIMIT: Duration = Duration::from_secs(5 * 60);
/// Exit code for a wrong argument, as in clap.
const WRONG_USAGE: i32 = 2;
/// Exit code that shells report for a program that SIGINT ended.
const INTERRUPTED: i32 = 130;

/// Options of `check`.
#[derive(Debug, Args)]
pub(crate) struct CheckOptions {
    /// Go on after five minutes, until no suite remains
    #[arg(long)]
    all: bool,
    /// Run only the suites whose names contain this text, even if they have passed
    #[arg(long, value_name = "TEXT", conflicts_with = "all")]
    suite: Vec<String>,
    /// Print one JSON object on standard output; progress goes to standard error
    #[arg(long)]
    json: bool,
}

/// Options of `test`.
#[derive(Debug, Args)]
pub(crate) struct TestOptions {
    /// Skip steps that need whole fleets: scenarios, applications, containers, demonstration, benchmark
    #[arg(long)]
    quick: bool,
    /// Empty the cache first, so that all is built and all tools are downloaded again
    #[arg(long)]
    cold: bool,
    /// Print one JSON object on standard output; progress goes to standard error
    #[arg(long)]
    json: bool,
}

/// Runs the suites that a change can affect, nearest first. Returns false if one failed.
pub(crate) fn check(options: &CheckOptions) -> Result<bool> {
    let run = Run::prepare(&setup::of_checks(true), false)?;
    if !options.suite.is_empty() {
        let named = named(&run.suites, &options.suite);
        return run.perform(&named, None, options.json);
    }
    let affected = run.receipts.affected(&run.suites, &run.inputs);
    let nearest = affected.iter().position(|suite| suite.role == Role::Test);
    let deadline = (!options.all).then(|| Deadline {
        time: run.begun + TIME_LIMIT,
        exempt_suites: nearest.map_or(affected.len(), |index| index + 1),
    });
    run.perform(&affected, deadline, options.json)
}

/// Runs all suites, whatever their receipts. Returns false if one failed.
pub(crate) fn test(options: &TestOptions) -> Result<bool> {
    let run = Run::prepare(&setup::of_checks(!options.quick), options.cold)?;
    let is_wanted = |suite: &&Suite| !(options.quick && suite.has_fleet());
    let suites = Vec::from_iter(run.suites.iter().filter(is_wanted));
    run.perform(&suites, None, options.json)
}

/// Returns the suites whose names contain one of the texts. Exits if a text is in no name.
fn named<'s>(suites: &'s [Suite], texts: &[String]) -> Vec<&'s Suite> {
    let mut names = Vec::from_iter(suites.iter().map(|suite| suite.name.as_str()));
    names.sort_unstable();
    if let Some(text) = texts
        .iter()
        .find(|text| !names.iter().any(|name| name.contains(*text)))
    {
        names.iter().for_each(|name| output::note(name));
        eprintln!("error: none of these suites has '{text}' in its name");
        exit(WRONG_USAGE);
    }
    let is_named = |suite: &&Suite| texts.iter().any(|text| suite.name.contains(text));
    suites.iter().filter(is_named).collect()
}

/// A run whose sources and tools are in place.
struct Run {
    begun: Instant,
    cache: Cache,
    suites: Vec<Suite>,
    inputs: Inputs,
    receipts: Receipts,
}

impl Run {
    /// Takes the cache, copies the checkout into it, and installs missing tools. All later commands run in the copy.
    fn prepare(needs: &[Need], is_cold: bool) -> Result<Self> {
        setup::check(needs)?;
        let directory = Cache::locate()?;
        // The sources are read before any wait, so that they are those from which this program was built.
        let snapshot = Snapshot::of_checkout(&directory)?;
        let latest_changes = snapshot::latest_changes();
        // The cache depends on the versions of all compilers.
        setup::install(&[Need::BpfCompiler])?;
        let mut cache = Cache::lock(&directory)?;
        let begun = Instant::now();
        let mut receipts = Receipts::load(cache.receipts(), &cache.environment()?);
        receipts.note_changes(&snapshot, &latest_changes);
        cache.fill(&snapshot, is_cold)?;
        shell::move_to(cache.tree());
        output::note(&format!("working in {}", cache.tree().display()));
        // Only the suite of the alert rules needs `promtool`, and it reports a failed download.
        let installed = setup::run(needs).map(|()| drop(setup::promtool()));
        // If one download has failed, the next run keeps the others.
        let sealed = cache.seal();
        installed.and(sealed)?;
        let workspace = Workspace::of(&metadata::read()?);
        let suites = suites::all(&workspace, &snapshot);
        let inputs = Inputs::of(&suites, &workspace, &snapshot, receipts.paths());
        Ok(Self {
            begun,
            cache,
            suites,
            inputs,
            receipts,
        })
    }

    /// Runs suites, stores their receipts, and prints the result. Returns false if one failed.
    fn perform(&self, suites: &[&Suite], deadline: Option<Deadline>, json: bool) -> Result<bool> {
        // A suite may fail in a run that is then killed.
        let mut receipts = self.receipts.clone();
        suites.iter().for_each(|suite| receipts.revoke(&suite.name));
        receipts.save()?;
        process::catch_interrupts()?;
        if !process::can_raise_priority() {
            output::note(
                "priorities cannot be raised here, so compilers may delay the timers of tests",
            );
        }
        let report = runner::run(suites, deadline)?;
        let sealed = self.cache.seal();
        let is_interrupted = process::is_interrupted();
        // After a failed build, a suite that has not started may be unable to pass.
        if !report.has_failed_build() {
            receipts.restore(&report.remaining, &self.receipts);
        }
        for row in report.suites() {
            if !is_interrupted && row.tally.failed + row.tally.skipped == 0 {
                receipts.issue(&row.name, &self.inputs, row.time);
            }
        }
        // The results hold without the cache, which only makes the next run quicker.
        if let Err(error) = sealed.and_then(|()| receipts.save()) {
            output::note(&format!(
                "the next run will repeat work of this one: {error:#}"
            ));
        }
        if is_interrupted {
            eprintln!("interrupted; this run leaves no receipt");
            exit(INTERRUPTED);
        }
        report.print(self.begun.elapsed(), json);
        Ok(report.sum().failed == 0)
    }
}
