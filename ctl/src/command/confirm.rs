//! `weir confirm`.

use std::process::ExitCode;

use weir_proto::admin::v1;

use super::{ask, ask_requests, print_json};
use crate::{
    author::author,
    cli::{Cli, Confirm, Document},
    view::Confirmed,
};

/// Confirms the version on trial.
pub(super) fn run(cli: &Cli, arguments: &Confirm) -> anyhow::Result<ExitCode> {
    let request = v1::ConfirmRequest {
        version: arguments.version,
        author: author(),
    };
    let v1::ConfirmReply { version } = match arguments.choice.document {
        Document::Packets => ask(cli, async |mut client| client.confirm(request).await),
        Document::Requests => ask_requests(cli, async |mut client| client.confirm(request).await),
    }?;
    if cli.json {
        print_json(&Confirmed { version })?;
    } else {
        println!("version {version} stays in force");
    }
    Ok(ExitCode::SUCCESS)
}
