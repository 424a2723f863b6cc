//! A shell whose commands must have an expected result.

use std::{
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};

use crate::{documents::Shell, interrupt};

/// Time limit for a condition. Then the last attempt's error counts.
const TIMEOUT: Duration = Duration::from_secs(180);
/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// A shell that keeps its directory and variables.
#[derive(Debug)]
pub(super) struct Terminal(Shell);

impl Terminal {
    pub(super) fn open(command: &mut Command) -> Result<Self> {
        Shell::start(command).map(Self)
    }

    /// Runs a command that must succeed, and returns its output.
    pub(super) fn run(&mut self, command: &str) -> Result<String> {
        let (status, output) = self.enter(command)?;
        ensure!(status == 0, "{command}: exit code {status}\n{output}");
        Ok(output)
    }

    /// Runs commands in order, which must all succeed.
    pub(super) fn run_all(&mut self, commands: &[&str]) -> Result<()> {
        commands
            .iter()
            .try_for_each(|command| self.run(command).map(drop))
    }

    /// Runs a command that must fail, with `reason` in its output.
    pub(super) fn fails(&mut self, command: &str, reason: &str) -> Result<()> {
        let (status, output) = self.enter(command)?;
        ensure!(
            status != 0 && output.contains(reason),
            "{command}: expected a failure with {reason:?}, found exit code {status}\n{output}"
        );
        Ok(())
    }

    /// Repeats a command until it succeeds with `text` in its output, and returns the output.
    pub(super) fn until(&mut self, command: &str, text: &str) -> Result<String> {
        self.eventually(|terminal| {
            let output = terminal.run(command)?;
            ensure!(output.contains(text), "{command}: no {text:?} in\n{output}");
            Ok(output)
        })
    }

    /// Repeats an attempt until it succeeds.
    pub(super) fn eventually<T>(
        &mut self,
        mut attempt: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match attempt(self) {
                Err(_) if Instant::now() < deadline => thread::sleep(PAUSE),
                result => return result,
            }
            interrupt::check()?;
        }
    }

    pub(super) fn write(&mut self, name: &str, text: &str) -> Result<()> {
        let outcome = self.0.file(name, text)?;
        ensure!(outcome.status == Some(0), "{name}: {}", outcome.output);
        Ok(())
    }

    /// Prints the output of a command that shows the servers' state if a test has failed, and returns its result.
    pub(super) fn explain(&mut self, result: Result<()>, command: &str) -> Result<()> {
        if result.is_err()
            && let Ok((_, output)) = self.enter(command)
        {
            eprintln!("{output}");
        }
        result
    }

    fn enter(&mut self, command: &str) -> Result<(i32, String)> {
        let outcome = self.0.command(command);
        interrupt::check()?;
        let outcome = outcome?;
        let status = outcome
            .status
            .with_context(|| format!("{command}: it did not finish\n{}", outcome.output))?;
        Ok((status, outcome.output.trim_end().to_owned()))
    }
}
