//! The files and commands on a page of the manual.

use std::{env, process::Command};

use weir_testkit::program;

use crate::host::command;

/// Returns the language and the text of each block of code.
pub(crate) fn blocks(
    pages: impl IntoIterator<Item = &'static str>,
) -> impl Iterator<Item = (&'static str, &'static str)> {
    let blocks = pages
        .into_iter()
        .flat_map(|page| page.split("```").skip(1).step_by(2));
    blocks.filter_map(|block| block.split_once('\n'))
}

/// Returns the comment in the first line of a block.
pub(crate) fn title(text: &str) -> Option<&str> {
    let first = text.lines().next()?.trim_start_matches("<?php ");
    first
        .strip_prefix("# ")
        .or_else(|| first.strip_prefix("// "))
}

/// Returns each command of a console's block, with the output that is shown for it.
pub(crate) fn steps(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let steps = text
        .strip_prefix("$ ")
        .expect("a block begins with a command")
        .split("\n$ ");
    steps.map(|step| step.split_once('\n').unwrap_or((step, "")))
}

/// Returns a shell that runs a line, and finds the programs of this build.
pub(crate) fn shell(line: &str) -> Command {
    let weir = program("weir");
    let programs = weir.parent().expect("a directory").display();
    let path = env::var("PATH").expect("a search path");
    let mut bash = command("bash -c");
    bash.arg(line)
        .env("PATH", format!("{programs}:{path}"))
        .env("XDG_RUNTIME_DIR", "/run");
    bash
}
