//! `weir-gate`: the API gateway and the request limits of a host.

use std::{
    collections::BTreeMap,
    env, fs,
    io::{self, Write as _},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{self, ExitCode},
};

use anyhow::Context as _;
use clap::{CommandFactory as _, Parser, Subcommand};
use serde_json::json;
use weir_gate::process::{
    Addresses, Arguments, Inheritance, Plan, request_reload, run, state_dir, system,
};
use weir_language::host::socket_address;
use weir_ratelimit::gate_from_environment;

#[global_allocator]
static ALLOCATOR: weir_gate::allocator::Allocator = weir_gate::allocator::Allocator;

/// The exit status for wrong usage, and for a start with invalid files.
const WRONG_USAGE: u8 = 2;

const EXAMPLES: &str = "Examples:
  weir-gate                        serve the fleet's routes, beside weir-node
  weir-gate --check                check /etc/weir/gate.toml and the files that it names, and exit
  weir-gate --requests edge.toml   serve this file, without a fleet; the same as `weir gate edge.toml`

SIGHUP starts the program again with the same sockets; the old process answers its requests and ends.
SIGTERM and SIGINT stop it after the last answer.

Exit codes: 0 stopped; 1 failed, or --check has found errors; 2 wrong usage or configuration.";

/// The gate of a Weir host: an API gateway, decisions for applications, and Envoy's rate limit service, with limits over the fleet.
#[derive(Parser, Debug)]
#[command(name = "weir-gate", version, args_conflicts_with_subcommands = true, after_help = EXAMPLES)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    /// The gate file [default: /etc/weir/gate.toml, or none with --requests].
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Serve this requests file, and follow its changes, without a fleet.
    #[arg(long, value_name = "FILE")]
    requests: Option<PathBuf>,
    /// Serve this text of a requests file. `weir gate --to` passes it.
    #[arg(long, value_name = "TEXT", hide = true, conflicts_with = "requests")]
    requests_text: Option<String>,
    /// The address for HTTP, in place of `[http] listen` [default with --requests: 127.0.0.1:8080, unless the file has only actions].
    #[arg(long, value_name = "ADDRESS", value_parser = address)]
    listen: Option<SocketAddr>,
    /// Check all files and print every problem, then exit.
    #[arg(long)]
    check: bool,
    /// Reload the running gate, and fail unless the new process serves. This is for ExecReload= of a systemd unit.
    #[arg(long, exclusive = true)]
    reload: bool,
    /// Print one line of JSON instead of text.
    #[arg(long)]
    json: bool,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Write the manual page, for packages.
    #[command(hide = true)]
    Manual {
        /// The output directory.
        #[arg(value_name = "DIRECTORY")]
        directory: PathBuf,
    },
}

fn main() -> ExitCode {
    ALLOCATOR.configure();
    let cli = Cli::parse();
    let outcome = match &cli.command {
        Some(Command::Manual { directory }) => manual(directory),
        None => gate(cli),
    };
    outcome.unwrap_or_else(|error| {
        report(&format!("weir-gate: {error}"));
        ExitCode::FAILURE
    })
}

fn gate(cli: Cli) -> anyhow::Result<ExitCode> {
    let mut variables: BTreeMap<_, _> = system::as_text(env::vars_os()).collect();
    if cli.reload {
        request_reload(&variables)?;
        return Ok(ExitCode::SUCCESS);
    }
    if cli.check {
        sigpipe::reset();
    }
    // The path is read now, since an upgrade replaces the file.
    let (program, words) = (env::current_exe()?, env::args_os().skip(1).collect());
    // SAFETY: the process has opened nothing yet.
    let inheritance = unsafe { Inheritance::take(&mut variables, program, words) }?;
    let environment = match gate_from_environment(variables) {
        Ok(environment) => environment,
        Err(error) => {
            report(&error.to_string());
            return Ok(ExitCode::from(WRONG_USAGE));
        }
    };
    let _log = environment.logs.start();
    let arguments = Arguments {
        config: cli.config,
        requests: cli.requests,
        requests_text: cli.requests_text,
        listen: cli.listen,
        socket: weir_proto::gate::socket_of_user(|name| env::var_os(name)),
        state_home: state_dir::state_home(|name| env::var_os(name)),
        checks_all: cli.check,
    };
    let mut problems = Vec::new();
    let plan = Plan::read(arguments, environment, &mut problems);
    problems.iter().for_each(|problem| report(problem));
    if cli.check {
        if cli.json {
            println!("{}", json!({"valid": plan.is_some(), "problems": problems}));
        } else if plan.is_some() {
            println!("no errors");
        }
        return Ok(plan.map_or(ExitCode::FAILURE, |_| ExitCode::SUCCESS));
    }
    let Some(plan) = plan else {
        return Ok(ExitCode::from(WRONG_USAGE));
    };
    let is_from_systemd = inheritance.is_from_systemd();
    let ended = run(plan, inheritance, &|addresses| {
        announce(addresses, cli.json)
    });
    match ended {
        Ok(()) => Ok(ExitCode::SUCCESS),
        // The unit does not restart the gate after this status.
        Err(error) if is_from_systemd && error.needs_operator() => {
            report(&format!("weir-gate: {error}"));
            Ok(ExitCode::from(WRONG_USAGE))
        }
        Err(error) => Err(error.into()),
    }
}

/// Prints the addresses on which the gate listens.
fn announce(addresses: &Addresses, is_json: bool) {
    let text = if is_json {
        let mut line = json!(addresses);
        line["pid"] = process::id().into();
        format!("{line}\n")
    } else {
        addresses.to_string()
    };
    // A full disk or a closed pipe must not stop the gate, as `println` would.
    let _ = io::stdout().write_all(text.as_bytes());
}

fn report(problem: &str) {
    let _ = weir_logs::Stderr.write_all(format!("{problem}\n").as_bytes());
}

/// Parses an address with a port. A port alone is on loopback, and `:PORT` on all addresses.
fn address(text: &str) -> Result<SocketAddr, String> {
    let text = text
        .trim()
        .trim_start_matches("http://")
        .trim_end_matches('/');
    let complete = match text.split_once(':') {
        None if text.parse::<u16>().is_ok() => format!("127.0.0.1:{text}"),
        Some(("localhost", port)) => format!("127.0.0.1:{port}"),
        Some(("", port)) if !port.contains(':') => format!("[::]:{port}"),
        _ => text.to_owned(),
    };
    socket_address(&complete, 8080).map_err(|diagnostic| diagnostic.to_string())
}

/// Writes `weir-gate.8`, generated from the definition of the command line.
fn manual(directory: &Path) -> anyhow::Result<ExitCode> {
    let page = clap_mangen::Man::new(Cli::command()).section("8");
    let written = fs::create_dir_all(directory).and_then(|()| page.generate_to(directory));
    written.with_context(|| format!("cannot write to {}", directory.display()))?;
    Ok(ExitCode::SUCCESS)
}
