//! `weir replay` for a requests file.

use std::{fmt::Write as _, process::ExitCode};

use anyhow::{Context as _, ensure};
use weir_model::file::requests::{self, Scope};

use super::{WRONG_USAGE, check::verdict, print_json};
use crate::{
    FAILED,
    access_log::{self, Outcome, Replay},
    cli::{self, Cli},
    table::{Align, Cell, Table, output_has_colour},
};

/// Prints the logged requests that the file with this text would have limited.
pub(super) fn run(cli: &Cli, arguments: &cli::Replay, text: &str) -> anyhow::Result<ExitCode> {
    let checked = requests::check(text, Scope::Fleet);
    let Some(requests) = &checked.value else {
        for problem in &checked.problems {
            eprintln!("{}:{problem}", arguments.file);
        }
        eprintln!("{}", verdict(&arguments.file, &checked.problems));
        return Ok(ExitCode::from(FAILED));
    };
    let mut entries = match access_log::open(arguments.log.as_ref()) {
        Ok(entries) => entries,
        Err(error) => {
            eprintln!("weir: {error}");
            return Ok(ExitCode::from(WRONG_USAGE));
        }
    };
    let log = entries.name.clone();
    let mut replay = Replay::new(requests);
    while let Some(entry) = entries.next().with_context(|| log.clone())? {
        replay.request(entry)?;
    }
    let outcome = replay.finish(entries.unreadable);
    ensure!(
        outcome.requests > 0 || outcome.unreadable_lines == 0,
        "{log} is not a gate's access log, which has one JSON object a line in UTF-8"
    );
    if cli.json {
        print_json(&outcome)?;
    } else {
        print!("{}", page(&outcome));
    }
    Ok(ExitCode::SUCCESS)
}

fn page(outcome: &Outcome) -> String {
    let columns = [
        ("LIMIT", Align::Left),
        ("KEY", Align::Left),
        ("REQUESTS", Align::Right),
        ("LIMITED", Align::Right),
    ];
    let mut table = Table::new(&columns, output_has_colour());
    for limit in &outcome.limits {
        let mut row = |name: &str, key: String, requests: u64, limited: u64| {
            table.row(
                [
                    name.to_owned(),
                    key,
                    requests.to_string(),
                    limited.to_string(),
                ]
                .map(Cell::from),
            );
        };
        row(
            &limit.name,
            "(all)".to_owned(),
            limit.requests,
            limit.limited,
        );
        for key in limit.keys.iter().filter(|key| !key.key.is_empty()) {
            row(
                "",
                key.key.escape_debug().to_string(),
                key.requests,
                key.limited,
            );
        }
    }
    let Outcome {
        requests, limited, ..
    } = outcome;
    let mut text = format!("{table}\n{limited} of {requests} requests would have been limited\n");
    for (count, what) in [
        (outcome.banned, "requests of banned clients"),
        (outcome.without_route, "requests without a route"),
        (
            outcome.without_customer,
            "requests without a customer that their route accepts",
        ),
        (outcome.unreadable_lines, "unreadable lines"),
    ] {
        if count > 0 {
            let _ = writeln!(text, "{what}: {count}");
        }
    }
    text
}
