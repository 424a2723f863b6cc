//! Running a command until it exits.

use std::{
    env,
    ffi::OsString,
    io::Write as _,
    path::Path,
    process::{Command, Output, Stdio},
};

use anyhow::{Context as _, Result, bail};

/// Runs a command, and returns its standard output. The error includes its standard error.
pub fn run(command: &mut Command) -> Result<String> {
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("cannot run {command:?}"))?;
    finished(command, output)
}

/// Like [`run`], for `weir status --json`, which fails with a complete report while the fleet has a problem.
pub(crate) fn report(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("cannot run {command:?}"))?;
    match output.status.code() == Some(1) && output.stdout.starts_with(b"{") {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => finished(command, output),
    }
}

/// Like [`run`], with `input` on standard input.
pub fn run_with_input(command: &mut Command, input: &str) -> Result<String> {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run {command:?}"))?;
    let mut stdin = child.stdin.take().context("standard input is not piped")?;
    // A command that dies early closes the pipe. Its own error message explains more than ours.
    let written = stdin.write_all(input.as_bytes());
    drop(stdin);
    let output = finished(command, child.wait_with_output()?)?;
    written.with_context(|| format!("{command:?} did not read its input"))?;
    Ok(output)
}

/// Returns the search path of this process, with a directory before all others.
pub(crate) fn path_with(first: &Path) -> Result<OsString> {
    let others = env::var_os("PATH").unwrap_or_default();
    let all = [first.to_owned()]
        .into_iter()
        .chain(env::split_paths(&others));
    Ok(env::join_paths(all)?)
}

fn finished(command: &Command, output: Output) -> Result<String> {
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        return Ok(stdout);
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    bail!(
        "{command:?} failed ({}):\n{}{}",
        output.status,
        stdout,
        stderr.trim_end()
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_is_passed_on_and_failures_are_reported() {
        assert_eq!(
            run_with_input(&mut Command::new("cat"), "text").unwrap(),
            "text"
        );
        let error = run(Command::new("sh").args(["-c", "echo why >&2; exit 3"])).unwrap_err();
        assert!(error.to_string().ends_with("why"), "{error}");
        assert!(run(&mut Command::new("/nonexistent/command")).is_err());
    }
}
