//! `weir run` and `weir gate`: start a daemon for this host alone.

use std::{env, io, os::unix::process::CommandExt as _, path::PathBuf, process::Command};

use anyhow::anyhow;

use crate::{
    address::Address,
    cli::{Cli, Gate, Run},
};

/// Replaces this process by `weir-node`. Returns only if that fails.
pub(super) fn node(cli: &Cli, arguments: &Run) -> anyhow::Error {
    let mut command = daemon("weir-node");
    command.arg("run");
    for interface in &arguments.iface {
        command.args(["--iface", interface]);
    }
    command.arg("--limits").arg(&arguments.file);
    if arguments.dry_run {
        command.arg("--dry-run");
    }
    if let Some(mode) = &arguments.xdp_mode {
        command.args(["--xdp-mode", mode]);
    }
    if let Some(slots) = arguments.table_slots {
        command.args(["--table-slots", &slots.to_string()]);
    }
    if let Some(bpffs) = &arguments.bpffs {
        command.arg("--bpffs").arg(bpffs);
    }
    if let Some(directory) = &arguments.state_dir {
        command.arg("--state-dir").arg(directory);
    }
    if let Address::Socket(socket) = &cli.address {
        command.arg("--admin-socket").arg(socket);
    }
    replace(cli, &mut command)
}

/// Replaces this process by `weir-gate`. Returns only if that fails.
pub(super) fn gate(cli: &Cli, arguments: &Gate) -> anyhow::Error {
    let mut command = daemon("weir-gate");
    command.arg("--requests").arg(&arguments.file);
    if let Some(address) = &arguments.listen {
        command.args(["--listen", address]);
    }
    if let Some(file) = &arguments.config {
        command.arg("--config").arg(file);
    }
    replace(cli, &mut command)
}

/// Returns the program beside this one, or else the one in PATH.
fn daemon(name: &str) -> Command {
    let beside = own_directory().map(|directory| directory.join(name));
    Command::new(
        beside
            .filter(|path| path.is_file())
            .unwrap_or_else(|| name.into()),
    )
}

fn own_directory() -> Option<PathBuf> {
    Some(env::current_exe().ok()?.parent()?.to_owned())
}

fn replace(cli: &Cli, command: &mut Command) -> anyhow::Error {
    if cli.json {
        command.arg("--json");
    }
    let error = command.exec();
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
