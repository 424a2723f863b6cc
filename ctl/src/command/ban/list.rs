//! `weir bans`.

use std::process::ExitCode;

use anyhow::anyhow;
use serde::Serialize;
use tokio::time::timeout;
use tonic::{Code, Status};
use weir_proto::admin::v1;

use super::change::connect;
use crate::{
    cli::Cli,
    client::ClientError,
    command::{print_json, with_runtime},
    number::span,
    table::{Align, Cell, Table, Tone, output_has_colour, printable},
    view::Ban,
};

/// The output of `--json`.
#[derive(Default, Serialize)]
struct Listing {
    bans: Vec<Ban>,
    /// True if the node does not follow ZooKeeper now.
    stale: bool,
}

pub(in crate::command) fn run(cli: &Cli) -> anyhow::Result<ExitCode> {
    let listing = with_runtime(fetch(cli))?;
    if listing.stale {
        eprintln!(
            "weir: warning: this node does not reach ZooKeeper, so the list may be out of date"
        );
    }
    if cli.json {
        print_json(&listing)?;
    } else if listing.bans.is_empty() {
        println!("no bans");
    } else {
        print!("{}", table(listing.bans));
    }
    Ok(ExitCode::SUCCESS)
}

async fn fetch(cli: &Cli) -> anyhow::Result<Listing> {
    let failed = |status: Status| match status.code() {
        Code::Unavailable => anyhow!("{}", status.message()),
        _ => ClientError::from(status).into(),
    };
    let mut client = connect(cli, 0).await?;
    let parts = client.list(v1::ListBansRequest {}).await;
    let mut parts = parts.map_err(failed)?.into_inner();
    let mut listing = Listing::default();
    loop {
        // The timeout of the connection ends with the head of the response.
        let part = timeout(cli.timeout, parts.message()).await;
        let Some(part) = part.map_err(|_| ClientError::TimedOut)?.map_err(failed)? else {
            return Ok(listing);
        };
        listing.stale |= part.is_stale;
        listing.bans.extend(part.bans.into_iter().map(Ban::from));
    }
}

fn table(bans: Vec<Ban>) -> Table {
    let mut columns = vec![
        ("PREFIX", Align::Left),
        ("LEFT", Align::Right),
        ("ORIGIN", Align::Left),
        ("REASON", Align::Left),
    ];
    if bans.iter().any(|ban| ban.protected_by.is_some()) {
        columns.push(("IGNORED HERE FOR", Align::Left));
    }
    let mut table = Table::new(&columns, output_has_colour());
    for ban in bans {
        table.row([
            ban.prefix.into(),
            span(ban.left_ms).into(),
            printable(&ban.origin).into(),
            Cell::or_missing(printable(&ban.reason)),
            Cell::new(ban.protected_by.unwrap_or_default(), Tone::Changed),
        ]);
    }
    table
}
