//! Performs builds and suites as the schedule starts them, and shows the progress.

use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::{OnceLock, mpsc},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};

use super::{
    build::{self, Build},
    libtest, memory,
    process::{self, Launcher},
    report::{Report, Row, last_lines},
    schedule::{Job, Lane, Schedule},
    suite::{Action, Launch, Suite},
};
use crate::{output, selection, shell, tally::Tally};

/// Minimum number of waiting tests that run at a time. Most of the slow ones wait for leases and timeouts.
const MIN_WAITING_THREADS: usize = 4;
/// Time without a result after which the running jobs are named.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

/// The time after which no suite starts. With a deadline, suites also start strictly in their order.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadline {
    pub time: Instant,
    /// The number of suites at the beginning that start at any time.
    pub exempt_suites: usize,
}

/// A build or a suite.
#[derive(Debug)]
enum Task<'s> {
    /// A build, and the program of tests that it has made.
    Build(Build, OnceLock<PathBuf>),
    Suite(&'s Suite),
}

/// The tasks of a run. Each build stands before the first suite that needs it.
#[derive(Debug)]
struct Plan<'s> {
    tasks: Vec<Task<'s>>,
}

/// Runs suites with their builds. A failed suite stops no other, and a failed build only those that need it.
pub(super) fn run(suites: &[&Suite], deadline: Option<Deadline>) -> Result<Report> {
    let logs = shell::emptied(shell::beside("checks")?)?;
    let plan = Plan::of(suites);
    let mut schedule = Schedule::new(plan.jobs(), deadline.is_some());
    let mut starts = vec![None; plan.tasks.len()];
    let mut report = Report::begin(suites.len(), &logs);
    output::heading(&format!("suites to run: {}", suites.len()));
    thread::scope(|scope| {
        let (sender, results) = mpsc::channel();
        loop {
            for index in schedule.start(plan.startable(deadline, Instant::now())) {
                starts[index] = Some(Instant::now());
                let (plan, logs, sender) = (&plan, &logs, sender.clone());
                scope.spawn(move || sender.send((index, plan.perform(index, logs))));
            }
            if schedule.running().next().is_none() {
                break;
            }
            if let Ok((index, row)) = results.recv_timeout(PROGRESS_INTERVAL) {
                schedule.end(index, row.tally.failed == 0);
                // The result of a command that was stopped is not valid.
                if !process::is_interrupted() {
                    report.add(row);
                }
            } else {
                let running = schedule.running().filter_map(|index| {
                    let seconds = starts[index]?.elapsed().as_secs();
                    Some(format!("{} ({seconds} s)", plan.tasks[index].name()))
                });
                output::note(&format!("running: {}", Vec::from_iter(running).join("; ")));
            }
        }
    });
    let unstarted = plan
        .tasks
        .iter()
        .zip(starts)
        .filter(|(_, start)| start.is_none());
    let remaining = unstarted.filter(|(task, _)| matches!(task, Task::Suite(_)));
    report.remaining = remaining.map(|(task, _)| task.name()).collect();
    Ok(report)
}

impl<'s> Plan<'s> {
    fn of(suites: &[&'s Suite]) -> Self {
        let mut plan = Self { tasks: Vec::new() };
        for suite in suites {
            for build in suite.all_builds() {
                if plan.index_of(&build).is_none() {
                    plan.tasks.push(Task::Build(build, OnceLock::new()));
                }
            }
            plan.tasks.push(Task::Suite(suite));
        }
        plan
    }

    fn index_of(&self, build: &Build) -> Option<usize> {
        self.tasks
            .iter()
            .position(|task| matches!(task, Task::Build(known, _) if known == build))
    }

    fn jobs(&self) -> Vec<Job> {
        let job = |task: &Task<'_>| Job {
            lanes: task.lanes(),
            needs: match task {
                Task::Build(..) => Vec::new(),
                Task::Suite(suite) => suite
                    .all_builds()
                    .filter_map(|build| self.index_of(&build))
                    .collect(),
            },
        };
        self.tasks.iter().map(job).collect()
    }

    /// Returns the number of tasks at the beginning that may start at a time.
    fn startable(&self, deadline: Option<Deadline>, now: Instant) -> usize {
        match deadline {
            _ if process::is_interrupted() => 0,
            Some(deadline) if now >= deadline.time => {
                let suites = self
                    .tasks
                    .iter()
                    .enumerate()
                    .filter(|(_, task)| matches!(task, Task::Suite(_)));
                suites
                    .take(deadline.exempt_suites)
                    .last()
                    .map_or(0, |(index, _)| index + 1)
            }
            _ => self.tasks.len(),
        }
    }

    fn perform(&self, index: usize, logs: &Path) -> Row {
        let task = &self.tasks[index];
        let name = task.name();
        let niceness = task.lanes().iter().map(|lane| lane.niceness()).min();
        let mut launcher = Launcher::new(logs, &name, niceness.unwrap_or_default());
        let begun = Instant::now();
        // A thread that ended without a result would leave its job running for ever.
        let tally = thread::scope(|scope| {
            let work = scope.spawn(|| match task {
                Task::Build(build, program) => run_build(build, program, &mut launcher),
                Task::Suite(suite) => self.run_suite(suite, &mut launcher),
            });
            work.join().ok().context("the check has panicked")?
        });
        Row {
            name,
            is_build: matches!(task, Task::Build(..)),
            tally: tally.unwrap_or_else(|error| Tally::failure(&error)),
            time: begun.elapsed(),
            cpu_time: launcher.cpu_time,
        }
    }

    fn run_suite(&self, suite: &Suite, launcher: &mut Launcher) -> Result<Tally> {
        match &suite.action {
            Action::Function(check) => {
                let before = process::own_cpu_time();
                let tally = check();
                launcher.cpu_time = process::own_cpu_time().saturating_sub(before);
                tally
            }
            Action::Command(step) => match step()? {
                Launch::Run(command) => run_command(&command, launcher),
                Launch::Skip(reason) => Ok(Tally::skipped(&reason)),
            },
            Action::Examples(library) => {
                let cargo = selection::library(&library.package, "test --doc");
                libtest::tally(&launcher.run(&cargo)?, None)
            }
            Action::Tests(tests) => {
                let built = self
                    .index_of(&Build::Tests(tests.target.clone()))
                    .map(|index| &self.tasks[index]);
                let Some(Task::Build(_, program)) = built else {
                    unreachable!("the plan has the builds of all suites");
                };
                let program = program
                    .get()
                    .context("Cargo has named no program with these tests")?;
                let cpus = thread::available_parallelism().map_or(1, usize::from);
                let waits = suite.lanes.contains(&Lane::Waiting);
                let threads = if waits {
                    cpus.max(MIN_WAITING_THREADS)
                } else {
                    cpus
                };
                let temporary = memory::directory().filter(|_| waits);
                libtest::run(tests, program, threads, temporary, launcher)
            }
        }
    }
}

impl Task<'_> {
    fn name(&self) -> String {
        match self {
            Self::Build(build, _) => build.name(),
            Self::Suite(suite) => suite.name.clone(),
        }
    }

    fn lanes(&self) -> &'static [Lane] {
        match self {
            Self::Build(..) => &[Lane::Cargo],
            Self::Suite(suite) => suite.lanes,
        }
    }
}

/// Runs a build, which counts as a check only if it fails.
fn run_build(build: &Build, program: &OnceLock<PathBuf>, launcher: &mut Launcher) -> Result<Tally> {
    let ended = launcher.run(&build.command()?)?;
    ensure!(
        ended.status.success(),
        "{}Cargo ended with {}",
        last_lines(&ended.errors),
        ended.status
    );
    match build {
        Build::Tests(target) => {
            if let Some(path) = build::test_program(&ended.output, target) {
                program.get_or_init(|| path);
            }
        }
        Build::SpecialDaemon => selection::link_special_daemon()?,
        Build::Programs | Build::Simulators | Build::Package => {}
    }
    Ok(Tally::default())
}

fn run_command(command: &Command, launcher: &mut Launcher) -> Result<Tally> {
    let ended = launcher.run(command)?;
    ensure!(
        ended.status.success(),
        "{}{}{} failed ({})",
        last_lines(&ended.errors),
        last_lines(&ended.output),
        shell::shown(command),
        ended.status
    );
    Ok(Tally::of(true))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::suite::Role;

    #[test]
    fn only_the_exempt_suites_and_their_builds_start_after_the_deadline() {
        let suite = |builds: &[Build]| Suite {
            name: String::new(),
            role: Role::Test,
            lanes: &[Lane::Waiting],
            builds: builds.to_vec(),
            starts: &[],
            reads: &[],
            action: Action::Command(|| Ok(Launch::Skip(String::new()))),
        };
        let suites = [
            suite(&[]),
            suite(&[Build::Programs]),
            suite(&[Build::Programs, Build::Simulators]),
        ];
        let plan = Plan::of(&Vec::from_iter(&suites));
        let needs = Vec::from_iter(plan.jobs().into_iter().map(|job| job.needs));
        assert_eq!(needs, [&[][..], &[], &[1], &[], &[1, 3]]);
        let now = Instant::now();
        let deadline = Deadline {
            time: now + Duration::from_secs(1),
            exempt_suites: 2,
        };
        assert_eq!(plan.startable(Some(deadline), now), 5);
        assert_eq!(plan.startable(Some(deadline), deadline.time), 3);
        assert_eq!(plan.startable(None, deadline.time), 5);
    }
}
