//! The commands.

mod apply;
mod backup;
mod ban;
mod cert;
mod changed;
mod check;
mod child;
mod confirm;
mod customer;
mod experiment;
mod explain;
mod gates;
mod heavy_keys;
mod history;
mod import;
mod key;
mod limits;
mod lock;
mod manual;
mod membership;
mod nodes;
mod questions;
mod quick_start;
mod reference;
mod regions;
mod register;
mod replay;
mod replay_requests;
mod reset;
mod rollback;
mod run;
mod schema;
mod secret;
mod standalone;
mod status;
mod tail;
mod top;
mod unclear;
mod usage;
mod voters;

use std::process::ExitCode;

use anyhow::Context as _;
use serde::Serialize;
use tonic::{Response, Status};
use weir_model::names::printable_json;
use weir_proto::admin::v1::{DocumentRequest, requests_client::RequestsClient};

use crate::{
    cli::{Cli, Command, Explained, LimitsCommand},
    client::{self, Channel, Client, ClientError},
    table::printable,
};

/// Exit code for wrong usage, the same as clap's.
const WRONG_USAGE: u8 = 2;

/// Runs the command.
pub(crate) fn run(cli: &Cli) -> anyhow::Result<ExitCode> {
    if let Some(misuse) = regions::misuse_of_region(cli).or_else(|| misuse_of_node(cli)) {
        eprintln!("weir: {misuse}");
        return Ok(ExitCode::from(WRONG_USAGE));
    }
    match cli.member {
        Some(_) => reading(dispatch(cli)),
        None => dispatch(cli).map_err(|error| standalone::with_remedy(cli, error)),
    }
}

/// Returns the reason why `--node` does not fit the command.
fn misuse_of_node(cli: &Cli) -> Option<String> {
    let shows_node = match &cli.command {
        Command::Status | Command::Nodes | Command::Top(_) => true,
        Command::Limits(arguments) => arguments.command.is_none(),
        Command::Replay(arguments) => arguments.demand.is_none() && arguments.log.is_none(),
        Command::Explain(arguments) => {
            matches!(arguments.explained(), Ok(Explained::Source(_)) | Err(_))
        }
        _ => false,
    };
    (cli.member.is_some() && !shows_node).then(|| {
        "--node is only for status, limits, nodes, top, the replay of recorded packets, and explain with an address; leave it out".to_owned()
    })
}

fn dispatch(cli: &Cli) -> anyhow::Result<ExitCode> {
    match &cli.command {
        Command::Check { files, requests } => check::run(files, requests.as_ref(), cli.json),
        Command::Apply(arguments) => match arguments.rollout.partial_share() {
            Some(share) => reporting(cli, experiment::roll_out(cli, arguments, share)),
            None => apply::run(cli, arguments),
        },
        Command::Experiment(arguments) => reporting(cli, experiment::run(cli, arguments)),
        Command::Diff(arguments) => reading(apply::diff(cli, &arguments.file)),
        Command::Confirm(arguments) => reporting(cli, confirm::run(cli, arguments)),
        Command::Rollback(arguments) => reporting(cli, rollback::run(cli, arguments)),
        Command::History(arguments) => reading(history::run(cli, arguments)),
        Command::Ban(arguments) => reporting(cli, ban::add(cli, arguments)),
        Command::Unban(arguments) => reporting(cli, ban::remove(cli, arguments)),
        Command::Bans => reporting(cli, reading(ban::list(cli))),
        Command::Key(arguments) => key::run(cli, arguments),
        Command::Customer(arguments) => reporting(cli, customer::run(cli, arguments)),
        Command::Usage(arguments) => reporting(cli, reading(usage::run(cli, arguments))),
        Command::Backup(arguments) => reporting(cli, reading(backup::take(cli, arguments))),
        Command::Restore(arguments) => reporting(cli, backup::restore(cli, arguments)),
        Command::Drain(arguments) => membership::drain(cli, arguments),
        Command::Remove(arguments) => membership::remove(cli, arguments),
        Command::Voters => reading(voters::run(cli)),
        Command::Lock(arguments) => lock::run(cli, arguments),
        Command::Locks(arguments) => reading(lock::list(cli, arguments)),
        Command::Unlock(arguments) => lock::unlock(cli, arguments),
        Command::Register(arguments) => register::run(cli, arguments),
        Command::Status => status::run(cli),
        Command::Limits(arguments) => match &arguments.command {
            Some(LimitsCommand::Reset {
                limit,
                values,
                file,
            }) => reset::run(cli, limit, values.as_deref(), file.as_deref()),
            None => limits::run(cli, arguments),
        },
        Command::Tail(arguments) => tail::run(cli, arguments),
        Command::Nodes => nodes::run(cli),
        Command::Top(arguments) => top::run(cli, arguments),
        Command::Explain(arguments) => questions::explain(cli, arguments),
        Command::Secret(arguments) => secret::run(cli, arguments),
        Command::Cert(arguments) => cert::run(cli, arguments),
        Command::Replay(arguments) => replay::run(cli, arguments),
        Command::Schema { kind } => schema::run(*kind, cli.json),
        Command::Completions(arguments) => Ok(manual::completions(arguments.shell)),
        Command::Manual(arguments) => match &arguments.directory {
            Some(directory) => manual::pages(directory),
            None => Ok(reference::print()),
        },
        Command::Run(arguments) => Err(run::node(cli, arguments)),
        Command::Gate(arguments) => run::gate(cli, arguments),
    }
}

/// Words the error of a command that changes nothing.
fn reading(result: anyhow::Result<ExitCode>) -> anyhow::Result<ExitCode> {
    result.map_err(|error| match error.downcast_ref() {
        Some(ClientError::Unavailable(reason) | ClientError::Unfinished(reason)) => {
            ClientError::Unanswered(reason.clone()).into()
        }
        _ => error,
    })
}

/// With `--json`, prints an object for a failure too.
fn reporting(cli: &Cli, result: anyhow::Result<ExitCode>) -> anyhow::Result<ExitCode> {
    let result = result.map_err(|error| standalone::with_remedy(cli, error));
    if let (Err(error), true) = (&result, cli.json) {
        let error = cli.hint(&format!("{error:#}"));
        print_json(&serde_json::json!({ "ok": false, "error": error }))?;
    }
    result
}

/// Sends one request to the daemon and returns the reply.
fn ask<T>(
    cli: &Cli,
    request: impl AsyncFnOnce(Client) -> Result<Response<T>, Status>,
) -> anyhow::Result<T> {
    with_client(cli, async |client| {
        let reply = request(client).await.map_err(ClientError::from)?;
        Ok(reply.into_inner())
    })
}

/// Sends one request to the daemon's service for requests files and API keys.
fn ask_requests<T>(
    cli: &Cli,
    request: impl AsyncFnOnce(RequestsClient<Channel>) -> Result<Response<T>, Status>,
) -> anyhow::Result<T> {
    with_runtime(async {
        let client = client::connect_to_requests(cli, cli.timeout).await?;
        let reply = request(client).await.map_err(ClientError::from)?;
        regions::warn_of_missing_source(&reply);
        Ok(reply.into_inner())
    })
}

/// Returns the version of the requests file on the answering node; `None` if it has none, or does not say.
fn requests_version(cli: &Cli) -> Option<u64> {
    ask_requests_version(cli).filter(|version| *version > 0)
}

/// Returns the version of the requests file, which is 0 without a file; `None` if the node does not respond.
fn ask_requests_version(cli: &Cli) -> Option<u64> {
    let reply = ask_requests(cli, async |mut client| {
        client.document(DocumentRequest {}).await
    });
    Some(reply.ok()?.version)
}

/// Connects to the daemon and runs `conversation` with the client.
fn with_client<T>(
    cli: &Cli,
    conversation: impl AsyncFnOnce(Client) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    with_runtime(async { conversation(client::connect(cli).await?).await })
}

fn with_runtime<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the asynchronous runtime")?;
    runtime.block_on(work)
}

/// Prints a warning, which may come from a daemon.
fn warn(cli: &Cli, warning: &str) {
    eprintln!("weir: warning: {}", printable(&cli.hint(warning)));
}

/// Prints an object on one line.
fn print_json(object: &impl Serialize) -> anyhow::Result<()> {
    let line = serde_json::to_string(object).context("cannot encode the reply as JSON")?;
    println!("{}", printable_json(&line));
    Ok(())
}
