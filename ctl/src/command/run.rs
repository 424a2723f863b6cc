//! `weir run` and `weir gate`: start a daemon for this host alone.

use std::{
    os::unix::process::CommandExt as _,
    process::{Command, ExitCode},
};

use weir_tls::FleetSecret;

use super::{WRONG_USAGE, print_json, quick_start};
use crate::{
    address::Address,
    cli::{Cli, Gate, Run},
    daemons,
};

/// Replaces this process by `weir-node`. Returns only if that fails.
pub(super) fn node(cli: &Cli, arguments: &Run) -> anyhow::Error {
    let mut command = daemons::command("weir-node");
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

/// Replaces this process by `weir-gate`. Returns only if that fails, or after `--print`.
pub(super) fn gate(cli: &Cli, arguments: &Gate) -> anyhow::Result<ExitCode> {
    if let Some(mistake) = mistake(arguments) {
        eprintln!("weir: {mistake}");
        return Ok(ExitCode::from(WRONG_USAGE));
    }
    let mut command = daemons::command("weir-gate");
    if let Some(file) = &arguments.file {
        command.arg("--requests").arg(file);
    } else {
        let outcome = quick_start::requests_file(&arguments.to, arguments.rate.as_deref());
        outcome
            .messages
            .iter()
            .for_each(|message| eprintln!("weir: {message}"));
        match outcome.text {
            None => return Ok(ExitCode::from(WRONG_USAGE)),
            Some(text) if arguments.print => return print_file(cli, &text),
            Some(text) => command.args(["--requests-text", &text]),
        };
    }
    if let Some(address) = &arguments.listen {
        command.args(["--listen", address]);
    }
    if let Some(file) = &arguments.config {
        command.arg("--config").arg(file);
    }
    if let Some(file) = &cli.certificates.secret_file {
        command.env(FleetSecret::VARIABLE, file);
    }
    Err(replace(cli, &mut command))
}

/// Returns the advice for a command line that has not exactly one of a file and `--to`.
fn mistake(arguments: &Gate) -> Option<String> {
    let file = arguments
        .file
        .as_ref()
        .map(|file| file.display().to_string());
    match (file, arguments.to.is_empty()) {
        (None, true) => Some(
            "expected a requests file, or options like `--to 127.0.0.1:9000 --rate 10r/s`"
                .to_owned(),
        ),
        (Some(url), true) if url.contains("://") => Some(format!(
            "{url} is a URL, expected a requests file; write `--to {url}`"
        )),
        (Some(file), false) => Some(format!(
            "--to cannot be used with the file {file}; if that is a part of the rate, put the rate in quotation marks"
        )),
        _ => None,
    }
}

fn print_file(cli: &Cli, text: &str) -> anyhow::Result<ExitCode> {
    if cli.json {
        print_json(&serde_json::json!({ "text": text }))?;
    } else {
        print!("{text}");
    }
    Ok(ExitCode::SUCCESS)
}

fn replace(cli: &Cli, command: &mut Command) -> anyhow::Error {
    if cli.json {
        command.arg("--json");
    }
    let error = command.exec();
    daemons::failure(command, &error)
}
