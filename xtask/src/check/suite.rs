//! A suite: the smallest part of the checks that runs by itself, and has a time and a receipt.

use anyhow::Result;

use super::{build::Build, schedule::Lane, workspace::Target};
use crate::tally::Tally;

/// One program of tests, one module of a large one, one step with a fleet, or one lint.
#[derive(Debug)]
pub(super) struct Suite {
    pub name: String,
    pub role: Role,
    /// The lanes that it occupies while it runs.
    pub lanes: &'static [Lane],
    /// The builds that it needs, besides that of its tests.
    pub builds: Vec<Build>,
    /// The packages whose programs it starts. A step names its own program first.
    pub starts: &'static [&'static str],
    /// The files that it reads without a relative path in its sources: prefixes of paths, or `*` and a suffix.
    pub reads: &'static [&'static str],
    pub action: Action,
}

/// The way in which `check` treats a suite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// It takes seconds, and runs first in every run.
    Always,
    /// It reads all sources, and runs beside the nearest suite.
    Lint,
    /// It reads all sources, and runs after the tests.
    Documentation,
    /// It runs in the order of its distance from the change.
    Test,
}

/// The work of a suite.
#[derive(Debug)]
pub(super) enum Action {
    /// A function of this program. It needs all lanes, since its output and its CPU time are those of this process.
    Function(fn() -> Result<Tally>),
    /// A command that passes if its exit code is 0. The function returns the reason if this machine cannot run it.
    Command(fn() -> Result<Launch>),
    /// The examples in the documentation of a library.
    Examples(Target),
    /// Tests of a target.
    Tests(Tests),
}

/// A command, or the reason why it is skipped.
#[derive(Debug)]
pub(super) enum Launch {
    Run(std::process::Command),
    Skip(String),
}

/// The tests of a target that belong to one suite.
#[derive(Clone, Debug)]
pub(super) struct Tests {
    pub target: Target,
    /// The path of a module or of a single test; empty for all tests that no other suite has.
    pub module: String,
    /// The modules of all suites of this target.
    pub all_modules: Vec<String>,
}

impl Tests {
    /// Returns the module of the suite that has a test or a module: the innermost one around it.
    pub(super) fn module_of(&self, name: &str) -> Option<&str> {
        let is_around = |module: &&String| {
            let rest = name.strip_prefix(module.as_str());
            module.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
        };
        let around = self.all_modules.iter().filter(is_around);
        around.max_by_key(|module| module.len()).map(String::as_str)
    }
}

impl Suite {
    /// Returns true for the steps that `test --quick` leaves out.
    pub(super) fn has_fleet(&self) -> bool {
        matches!(self.action, Action::Command(_)) && self.builds.contains(&Build::Programs)
    }

    /// Returns true for a suite that needs the machine to itself for more than a few seconds. It waits for all
    /// suites before it, so it follows those that are otherwise equal.
    pub(super) fn runs_last(&self) -> bool {
        self.lanes == Lane::ALL && !matches!(self.action, Action::Function(_))
    }

    /// Returns the target whose tests or examples it runs.
    pub(super) fn target(&self) -> Option<&Target> {
        match &self.action {
            Action::Tests(tests) => Some(&tests.target),
            Action::Examples(target) => Some(target),
            Action::Function(_) | Action::Command(_) => None,
        }
    }

    /// Returns all builds that must have succeeded before it starts.
    pub(super) fn all_builds(&self) -> impl Iterator<Item = Build> {
        let own = match &self.action {
            Action::Tests(tests) => Some(Build::Tests(tests.target.clone())),
            _ => None,
        };
        self.builds.iter().cloned().chain(own)
    }
}
