//! The results of a run, and their output.

use std::{
    cmp::Reverse,
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::{Value, json};

use super::process;
use crate::{output, shell, tally::Tally};

/// Number of rows in the table of the most expensive suites.
const TABLE_ROWS: usize = 10;
/// Maximum number of lines that are shown of a failed command's output. Its log has the others.
const MAX_SHOWN_LINES: usize = 200;

/// The result of a build or a suite.
#[derive(Debug)]
pub(super) struct Row {
    pub name: String,
    pub is_build: bool,
    pub tally: Tally,
    pub time: Duration,
    pub cpu_time: Duration,
}

/// The results of a run, in the order in which they arrived.
#[derive(Debug)]
pub(super) struct Report {
    rows: Vec<Row>,
    /// The names of the suites that have not started, in their order.
    pub remaining: Vec<String>,
    planned_suites: usize,
    logs: PathBuf,
    /// The machine's CPU time at the beginning.
    machine_cpu_time: Duration,
}

impl Report {
    pub(super) fn begin(planned_suites: usize, logs: &Path) -> Self {
        Self {
            rows: Vec::new(),
            remaining: Vec::new(),
            planned_suites,
            logs: logs.to_owned(),
            machine_cpu_time: process::machine_cpu_time(),
        }
    }

    /// Adds a result, and prints it.
    pub(super) fn add(&mut self, row: Row) {
        let times = format!(
            "{:.1} s, {:.1} s of CPU",
            row.time.as_secs_f64(),
            row.cpu_time.as_secs_f64()
        );
        let line = if row.is_build {
            format!("{} ({times})", row.name)
        } else {
            let number = self.suites().count() + 1;
            format!(
                "[{number}/{}] {}: {} ({times})",
                self.planned_suites, row.name, row.tally
            )
        };
        if row.tally.failed == 0 {
            output::success(&line);
        } else {
            output::failure(&line);
            eprint!("{}", row.tally.said);
        }
        self.rows.push(row);
    }

    pub(super) fn suites(&self) -> impl Iterator<Item = &Row> {
        self.rows.iter().filter(|row| !row.is_build)
    }

    pub(super) fn has_failed_build(&self) -> bool {
        self.rows
            .iter()
            .any(|row| row.is_build && row.tally.failed > 0)
    }

    pub(super) fn sum(&self) -> Tally {
        let mut sum = Tally::default();
        self.rows.iter().for_each(|row| sum += row.tally.clone());
        sum
    }

    /// Prints the end of a run. The last line on standard output is `N passed, N failed`, or the JSON object.
    pub(super) fn print(&self, time: Duration, json: bool) {
        // Repeat the output of failures, which has scrolled away.
        for row in self.rows.iter().filter(|row| row.tally.failed > 0) {
            output::heading(&format!("failed: {}", row.name));
            eprint!("{}", row.tally.said);
            output::note(&format!(
                "The logs of commands are in {}.",
                self.logs.display()
            ));
        }
        self.print_costs(time);
        if !self.remaining.is_empty() {
            let count = self.remaining.len();
            output::heading(&format!(
                "{count} remaining; `cargo xtask check` goes on with these suites"
            ));
            self.remaining.iter().for_each(|name| output::note(name));
        }
        eprintln!();
        if json {
            println!("{}", self.json(time));
        } else {
            println!("{}", self.sum());
        }
    }

    fn print_costs(&self, time: Duration) {
        let mut suites = Vec::from_iter(self.suites());
        suites.sort_by_key(|row| Reverse(row.cpu_time));
        let line = |cpu_time: Duration, time: Duration, name: &str| {
            output::note(&format!(
                "{:>7.1} {:>7.1}  {name}",
                cpu_time.as_secs_f64(),
                time.as_secs_f64()
            ));
        };
        output::heading("the most expensive suites, in seconds");
        output::note("    CPU    time  suite");
        for row in suites.iter().take(TABLE_ROWS) {
            line(row.cpu_time, row.time, &row.name);
        }
        let seconds = |are_builds: bool| {
            let rows = self.rows.iter().filter(|row| row.is_build == are_builds);
            rows.map(|row| row.cpu_time).sum::<Duration>().as_secs()
        };
        let machine = process::machine_cpu_time().saturating_sub(self.machine_cpu_time);
        output::note(&format!(
            "The run took {} s. Suites used {} s of CPU and builds {} s; all CPUs were busy for {} s meanwhile.",
            time.as_secs(),
            seconds(false),
            seconds(true),
            machine.as_secs()
        ));
    }

    fn json(&self, time: Duration) -> Value {
        let rows = |are_builds: bool| {
            let rows = self.rows.iter().filter(|row| row.is_build == are_builds);
            Vec::from_iter(rows.map(|row| {
                json!({
                    "name": row.name,
                    "passed": row.tally.passed,
                    "failed": row.tally.failed,
                    "skipped": row.tally.skipped,
                    "seconds": row.time.as_secs_f64(),
                    "cpu_seconds": row.cpu_time.as_secs_f64(),
                })
            }))
        };
        let sum = self.sum();
        json!({
            "passed": sum.passed,
            "failed": sum.failed,
            "skipped": sum.skipped,
            "seconds": time.as_secs_f64(),
            "suites": rows(false),
            "builds": rows(true),
            "remaining": self.remaining,
        })
    }
}

/// Makes the paths of sources relative, so that they lead to the user's checkout and not to its copy.
fn with_relative_sources(line: &str, tree: &str) -> String {
    let mut parts = line.split(tree);
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part
            .strip_prefix('/')
            .filter(|path| !path.starts_with("target"))
        {
            Some(source) => result += source,
            None => result.extend([tree, part]),
        }
    }
    result
}

/// Returns the end of a command's output, with a final newline.
pub(super) fn last_lines(text: &str) -> String {
    let omitted = text.lines().count().saturating_sub(MAX_SHOWN_LINES);
    let note = (omitted > 0).then(|| format!("({omitted} earlier lines are only in the log)\n"));
    let tree = shell::root().to_string_lossy();
    let lines = text
        .lines()
        .skip(omitted)
        .map(|line| with_relative_sources(line, &tree) + "\n");
    note.into_iter().chain(lines).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_are_named_as_in_the_checkout_and_logs_as_in_the_cache() {
        let line =
            with_relative_sources("Diff in /tree/a.rs; see /tree/target/log in /tree", "/tree");
        assert_eq!(line, "Diff in a.rs; see /tree/target/log in /tree");
    }
}
