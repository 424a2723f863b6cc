//! Runs the steps of the checks. A failed step does not stop the others.
//!
//! Tests and fleets often wait for leases and timeouts. Steps that only compute run beside them with a lower
//! priority, and use that time.

use std::{
    panic,
    process::{self, Command},
    thread,
    time::Instant,
};

use anyhow::Result;

use crate::{output, shell, tally::Tally};

/// Niceness of the foreground, which then gets nine tenths of a CPU that it shares with the background. A lower
/// priority for the background would let any other busy program starve it while it holds Cargo's lock.
const FOREGROUND_NICENESS: &str = "-10";

/// The name of a step, and its function.
pub(super) type Step = (&'static str, fn() -> Result<Tally>);

/// The steps of a run. Those of each list run one after the other.
pub(super) struct Schedule<'a> {
    /// Steps that end before any other begins.
    pub first: &'a [Step],
    /// Steps that often wait.
    pub foreground: &'a [Step],
    /// Steps that run beside the foreground. They print nothing but their results.
    pub background: &'a [Step],
    /// Steps that begin after all others have ended.
    pub last: &'a [Step],
}

impl Schedule<'_> {
    /// Runs all steps, and returns the sum of their results.
    pub(super) fn run(&self) -> Tally {
        let count = self.first.len() + self.foreground.len() + self.last.len();
        let mut number = 0;
        let mut announced = |step: &Step| {
            number += 1;
            output::heading(&format!("[{number}/{count}] {}", step.0));
            perform(step)
        };
        let mut results = Vec::from_iter(self.first.iter().map(&mut announced));
        let names = Vec::from_iter(self.background.iter().map(|(name, _)| *name));
        output::heading(&format!("in the background: {}", names.join("; ")));
        thread::scope(|scope| {
            let background = scope.spawn(|| Vec::from_iter(self.background.iter().map(perform)));
            prefer_main_thread();
            results.extend(self.foreground.iter().map(&mut announced));
            if !background.is_finished() {
                output::heading("waiting for the background");
            }
            let ended = background.join();
            results.extend(ended.unwrap_or_else(|panic| panic::resume_unwind(panic)));
        });
        results.extend(self.last.iter().map(announced));

        let mut sum = Tally::default();
        for (name, tally) in results {
            // Repeat the output of failed steps, which has scrolled away.
            if tally.failed > 0 {
                output::heading(&format!("failed: {name}"));
                eprint!("{}", tally.said);
            }
            sum += tally;
        }
        sum
    }
}

/// Runs a step, and prints its result.
fn perform(&(name, step): &Step) -> (&'static str, Tally) {
    let begun = Instant::now();
    let tally = step().unwrap_or_else(|error| Tally::of_error(&error));
    let line = format!("{name}: {tally} ({:.1} s)", begun.elapsed().as_secs_f64());
    if tally.failed == 0 {
        output::success(&line);
    } else {
        output::failure(&line);
    }
    (name, tally)
}

/// Raises the priority of the main thread, and of all that it starts from now on. On Linux each thread has its own.
fn prefer_main_thread() {
    let mut renice = Command::new("renice");
    renice.args(["--priority", FOREGROUND_NICENESS, "--pid"]);
    if let Err(error) = shell::silent(renice.arg(process::id().to_string())) {
        output::note(&format!("the background slows the tests down: {error:#}"));
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{Condvar, Mutex},
        time::Duration,
    };

    use anyhow::{bail, ensure};

    use super::*;

    /// Time after which a step stops waiting for another.
    const DEADLINE: Duration = Duration::from_secs(60);

    static EVENTS: Mutex<Vec<&str>> = Mutex::new(Vec::new());
    static CHANGED: Condvar = Condvar::new();

    /// Waits for an event, and then records another.
    fn record_after(awaited: Option<&str>, event: &'static str) -> Result<Tally> {
        let lacks = |events: &mut Vec<&str>| awaited.is_some_and(|one| !events.contains(&one));
        let events = EVENTS.lock().unwrap();
        let (mut events, wait) = CHANGED.wait_timeout_while(events, DEADLINE, lacks).unwrap();
        ensure!(!wait.timed_out(), "{event} did not run beside {awaited:?}");
        events.push(event);
        CHANGED.notify_all();
        Ok(Tally::of(true))
    }

    #[test]
    fn the_background_runs_beside_the_foreground_and_between_the_other_steps() {
        let schedule = Schedule {
            first: &[("build", || record_after(None, "build"))],
            foreground: &[("tests", || record_after(Some("lints"), "tests"))],
            background: &[
                ("lints", || record_after(None, "lints")),
                ("manual", || record_after(Some("tests"), "manual")),
            ],
            last: &[("demo", || record_after(None, "demo"))],
        };
        assert_eq!(schedule.run().to_string(), "5 passed, 0 failed");
        let events = EVENTS.lock().unwrap();
        assert_eq!(*events, ["build", "lints", "tests", "manual", "demo"]);
    }

    #[test]
    fn a_failure_in_any_list_counts_and_stops_nothing() {
        let steps: &[Step] = &[("bad", || bail!("why")), ("good", || Ok(Tally::of(true)))];
        let schedule = Schedule {
            first: steps,
            foreground: steps,
            background: steps,
            last: steps,
        };
        let sum = schedule.run();
        assert_eq!(sum.to_string(), "4 passed, 4 failed");
        assert_eq!(sum.said, "why\n".repeat(4));
    }
}
