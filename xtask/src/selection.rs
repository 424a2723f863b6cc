//! The packages that a development build selects.
//!
//! Cargo gives a library all features that any selected package asks for, and compiles all that depends on it again
//! for each set of features. So every chore and check uses one of these selections.

use std::{fs, process::Command};

use anyhow::{Context as _, Result};

use crate::shell;

/// Packages that switch on `mutations` in the cores, which the product must not have.
pub(crate) const SIMULATORS: [&str; 3] = ["weir-sim", "weir-model-check", "weir-control-bench"];
/// Features of the special daemon. Tests of traces and of broken rules share it, which saves a build.
const SPECIAL_FEATURES: &str = "weir-node/otlp,weir-node/broken-rules";
/// The directory below `target` with the special daemon, which would otherwise replace the normal one.
const SPECIAL_DIRECTORY: &str = "special";
/// Packages without a library, which together use all libraries of the product.
const PROGRAMS_ONLY: [&str; 3] = ["weir", "weir-features", "weir-bench"];

/// A set of packages and features.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    /// All packages but the [`SIMULATORS`]. Libraries have the same features as in the Debian package.
    Product,
    /// All packages, for the targets of the [`SIMULATORS`].
    Simulators,
    /// All packages, for a daemon that sends traces and can break a rule.
    SpecialDaemon,
}

impl Selection {
    /// Returns the selection for the targets of a package.
    pub(crate) fn of(package: &str) -> Self {
        if SIMULATORS.contains(&package) {
            Self::Simulators
        } else {
            Self::Product
        }
    }

    /// Returns a command of Cargo with this selection. It compiles only what the targets in `arguments` need.
    pub(crate) fn cargo(self, arguments: &str) -> Result<Command> {
        let mut cargo = shell::cargo(arguments);
        cargo.arg("--workspace");
        match self {
            Self::Product => cargo.args(SIMULATORS.map(|name| ["--exclude", name]).as_flattened()),
            Self::Simulators | Self::SpecialDaemon => cargo.args(["--features", SPECIAL_FEATURES]),
        };
        if self == Self::SpecialDaemon {
            cargo.env("CARGO_BUILD_BUILD_DIR", shell::target()?);
            cargo
                .arg("--target-dir")
                .arg(shell::beside(SPECIAL_DIRECTORY)?);
        }
        Ok(cargo)
    }
}

/// Returns a command of Cargo for the library of one package. With `--workspace`, the options `--lib` and `--doc`
/// would apply to all libraries, and the package alone would give its dependencies fewer features.
pub(crate) fn library(package: &str, arguments: &str) -> Command {
    let mut cargo = shell::cargo(arguments);
    for name in PROGRAMS_ONLY.into_iter().chain([package]) {
        cargo.args(["--package", name]);
    }
    cargo
}

/// Links the special daemon beside the other programs, under the name at which scenarios look for it.
pub(crate) fn link_special_daemon() -> Result<()> {
    let daemon = shell::beside(SPECIAL_DIRECTORY)?.join("debug/weir-node");
    let link = shell::beside("debug")?.join("weir-node-broken");
    shell::remove(&link)?;
    fs::hard_link(&daemon, &link).with_context(|| link.display().to_string())
}
