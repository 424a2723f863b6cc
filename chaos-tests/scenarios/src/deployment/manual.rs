//! Follows the sections of a document, as its reader does.

use std::fs;

use anyhow::{Context as _, Result, ensure};

use super::{repository, terminal::Terminal};
use crate::documents::{self, Scp, Step};

/// A document, by its path in the workspace.
#[derive(Clone, Copy, Debug)]
pub(super) struct Manual(pub &'static str);

impl Manual {
    /// Returns the steps between a heading and the next one.
    pub(super) fn steps(self, heading: &str) -> Result<Vec<Step>> {
        let text = fs::read_to_string(repository().join(self.0)).context(self.0)?;
        let (_, rest) = (text.split_once(&format!("## {heading}\n")))
            .with_context(|| format!("{} has no section {heading:?}", self.0))?;
        Ok(documents::steps(rest.split("\n##").next().unwrap_or(rest)))
    }

    /// Writes the files of a section, runs its commands, and returns their output.
    pub(super) fn follow(self, heading: &str, terminal: &mut Terminal) -> Result<String> {
        self.follow_on(heading, std::slice::from_mut(terminal))
    }

    /// Like [`Self::follow`] on several machines. A block runs on all of them, unless its remark names one.
    pub(super) fn follow_on(self, heading: &str, machines: &mut [Terminal]) -> Result<String> {
        let mut files = Vec::new();
        let mut outputs = Vec::new();
        for step in self.steps(heading)? {
            match step {
                Step::File { name, text } => files.push((name, text)),
                Step::Command(shown) if !documents::is_chore(&shown.text) => {
                    let chosen = match shown.remark.as_deref() {
                        Some("first machine") => 0..1,
                        Some("second machine") => 1..2,
                        _ => 0..machines.len(),
                    };
                    for own in chosen {
                        for (name, text) in &files {
                            machines[own].write(name, text)?;
                        }
                        outputs.push(enter(machines, own, &shown.text).context(self.0)?);
                    }
                    files.clear();
                }
                Step::Command(_) | Step::Mention(_) => {}
            }
        }
        ensure!(
            !outputs.is_empty(),
            "{} has no commands in {heading:?}",
            self.0
        );
        Ok(outputs.join("\n"))
    }
}

/// Runs a command on the machine `own`. A reader repeats `weir status` until the fleet works.
pub(super) fn enter(machines: &mut [Terminal], own: usize, command: &str) -> Result<String> {
    if let Some(scp) = Scp::parse(command, own) {
        let receiver = machines[scp.from].run(&scp.sender())?;
        machines[scp.to].run(&receiver)
    } else if command.ends_with("weir status") {
        machines[own].until(command, "")
    } else {
        machines[own].run(command)
    }
}
