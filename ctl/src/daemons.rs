//! The programs that are installed with this one.

use std::{env, io, path::PathBuf, process::Command};

use anyhow::anyhow;

/// Returns the program beside this one, or else the one in PATH.
pub(crate) fn command(name: &str) -> Command {
    let beside = own_directory().map(|directory| directory.join(name));
    Command::new(
        beside
            .filter(|path| path.is_file())
            .unwrap_or_else(|| name.into()),
    )
}

/// Returns the error of a program that did not start.
pub(crate) fn failure(command: &Command, error: &io::Error) -> anyhow::Error {
    let program = command.get_program().display();
    if error.kind() != io::ErrorKind::NotFound {
        return anyhow!("cannot run {program}: {error}");
    }
    let place = own_directory().map_or_else(
        || String::from("beside this command"),
        |directory| format!("in {}", directory.display()),
    );
    anyhow!("{program} is neither {place} nor in PATH; install it beside this command")
}

fn own_directory() -> Option<PathBuf> {
    Some(env::current_exe().ok()?.parent()?.to_owned())
}
