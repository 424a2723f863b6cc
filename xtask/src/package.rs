//! Builds the Debian package: programs, unit, examples.

use std::fs;

use anyhow::{Context as _, Result};
use clap::Args;

use crate::{output, setup, shell};

/// Directory for manual pages and completions.
const PAGES: &str = "target/manual";
/// Shells, with the file names of their completions.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "weir.bash"),
    ("zsh", "_weir"),
    ("fish", "weir.fish"),
];
/// Packaged programs.
const PROGRAMS: [&str; 3] = ["weir-node", "weir-gate", "weir"];
/// Subcommand of cargo that builds the package.
const PACKAGER: &str = "cargo-deb";
const PACKAGER_VERSION: &str = "3.8.0";

/// Options of the package.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Package the programs of a development build, which tests install
    #[arg(long)]
    pub(crate) development: bool,
}

/// Builds missing parts and the package, and prints its path.
pub(crate) fn run(options: &Options) -> Result<()> {
    setup::run(&[setup::Need::BpfCompiler, setup::Need::Packager])?;
    setup::program(PACKAGER, PACKAGER_VERSION)?;
    let mut build = shell::cargo("build --package weir-node --package weir-gate --package weir");
    let mut package = shell::cargo("deb --package weir-node --no-build --quiet");
    if options.development {
        package.args(["--profile", "dev", "--strip", "--fast"]);
    } else {
        build.arg("--release");
    }
    shell::run(&mut build)?;
    pages(options).context("cannot generate manual pages and completions")?;
    let printed = shell::output(&mut package)?;
    let path = printed
        .lines()
        .last()
        .context("cargo deb printed no path")?;
    output::success(&format!("packaged: {path}"));
    Ok(())
}

/// Generates manual pages and completions with the programs themselves.
fn pages(options: &Options) -> Result<()> {
    let profile = if options.development {
        "debug"
    } else {
        "release"
    };
    let built = shell::beside(profile)?;
    for program in PROGRAMS {
        let mut command = shell::command(&built.join(program).display().to_string());
        shell::run(command.args(["manual", PAGES]))?;
    }
    for (name, file) in COMPLETIONS {
        let mut weir = shell::command(&built.join("weir").display().to_string());
        let script = shell::output(weir.args(["completions", name]))?;
        fs::write(shell::root().join(PAGES).join(file), script)?;
    }
    Ok(())
}
