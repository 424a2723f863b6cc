//! The builds that suites need.

use std::{path::PathBuf, process::Command};

use anyhow::Result;
use serde_json::Value;

use super::workspace::Target;
use crate::{
    programs,
    selection::{self, SIMULATORS, Selection},
    shell,
};

/// One call of Cargo.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Build {
    /// The product's programs, and those that drive fleets and benchmarks.
    Programs,
    /// The programs of the simulator, the explorer and the leader's benchmark.
    Simulators,
    /// The daemon that can break a rule.
    SpecialDaemon,
    /// The Debian package with the development programs.
    Package,
    /// The program with the tests of a target.
    Tests(Target),
}

impl Build {
    pub(super) fn name(&self) -> String {
        match self {
            Self::Programs => "build of the programs".to_owned(),
            Self::Simulators => "build of the simulators".to_owned(),
            Self::Package => "build of the package".to_owned(),
            Self::SpecialDaemon => "build of the special daemon".to_owned(),
            Self::Tests(target) if target.is_test_program() => {
                format!("build of the tests in {}", target.name)
            }
            Self::Tests(target) => format!("build of the unit tests of {}", target.package),
        }
    }

    /// Returns the command. A build of tests prints Cargo's messages as JSON on standard output.
    pub(super) fn command(&self) -> Result<Command> {
        let mut cargo = match self {
            Self::Programs => programs::development(&[])?,
            Self::Simulators => programs::development(&SIMULATORS)?,
            Self::Package => return Ok(shell::cargo("xtask package --development")),
            Self::SpecialDaemon => Selection::SpecialDaemon.cargo("build --bin weir-node")?,
            Self::Tests(target) if target.kind == "lib" => {
                selection::library(&target.package, "test --no-run --lib")
            }
            Self::Tests(target) => {
                let selection = if target.needs_features {
                    Selection::SpecialDaemon
                } else {
                    Selection::of(&target.package)
                };
                selection.cargo(&format!("test --no-run --{} {}", target.kind, target.name))?
            }
        };
        cargo.args(["--message-format", "json-render-diagnostics"]);
        Ok(cargo)
    }
}

/// Returns the program with the tests of a target, from the messages of its build.
pub(super) fn test_program(messages: &str, target: &Target) -> Option<PathBuf> {
    let messages = messages
        .lines()
        .rev()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let mut tests = messages.filter(|message| message["profile"]["test"] == true);
    let root = shell::root().join(&target.root);
    let is_wanted = |found: &Value| found["src_path"].as_str() == root.to_str();
    let message = tests.find(|message| is_wanted(&message["target"]))?;
    message["executable"].as_str().map(PathBuf::from)
}
