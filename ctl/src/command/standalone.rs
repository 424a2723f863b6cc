//! The remedies for commands that need a node, where only a standalone gate runs.

use anyhow::anyhow;
use weir_proto::gate::v1::FiguresQuestion;

use super::gates::Gates;
use crate::{
    cli::{Cli, Command},
    client::ClientError,
};

/// Replaces the error of a command that has found a standalone gate in place of a node.
pub(super) fn with_remedy(cli: &Cli, error: anyhow::Error) -> anyhow::Error {
    if !matches!(
        error.downcast_ref(),
        Some(ClientError::OnlyGate | ClientError::Unknown)
    ) {
        return error;
    }
    let gates = Gates::ask(cli, FiguresQuestion::default());
    let Some(gate) = gates
        .figures()
        .gates
        .iter()
        .find(|gate| gate.node.is_empty())
    else {
        return error;
    };
    remedy(&cli.command, gate.requests_file.as_deref())
        .map_or(error, |remedy| anyhow!("this gate has no fleet; {remedy}"))
}

fn remedy(command: &Command, requests_file: Option<&str>) -> Option<String> {
    let file = requests_file.unwrap_or("FILE");
    let with_file = match command {
        Command::Key(_) | Command::Customer(_) => format!("add --file {file}"),
        Command::Apply(_) => {
            format!(
                "save the change in {file}, which the gate follows, or start `weir run` for packet limits"
            )
        }
        Command::Diff(_) => format!("`diff {file} NEW_FILE` shows the changes"),
        Command::Rollback(_) => {
            format!("undo the edit in {file}, which is in force within a second")
        }
        Command::Backup(_) | Command::Restore(_) => {
            format!("copy {file}, and the files .keys and .customers beside it")
        }
        _ => return remedy_without_file(command).map(str::to_owned),
    };
    Some(match requests_file {
        Some(_) => with_file,
        None => format!(
            "{with_file}. FILE is its requests file; `weir gate --to URL --print` writes one"
        ),
    })
}

const fn remedy_without_file(command: &Command) -> Option<&'static str> {
    Some(match command {
        Command::Confirm(_) => "a saved change stays in force without a confirmation",
        Command::History(_) => {
            "the page \"Changes\" of its console lists the revisions since its start"
        }
        Command::Nodes | Command::Voters | Command::Drain(_) | Command::Remove(_) => {
            "`weir status` shows its state"
        }
        Command::Explain(_) => {
            "it sees no packets, but `weir explain GET URL --client ADDRESS` explains a request"
        }
        _ => return None,
    })
}
