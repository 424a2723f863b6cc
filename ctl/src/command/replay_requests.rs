//! `weir replay` for a requests file.

use std::{fmt::Write as _, process::ExitCode};

use anyhow::{Context as _, ensure};
use weir_language::requests::{self, Scope};
use weir_model::names::printable;

use super::{WRONG_USAGE, check::verdict, print_json};
use crate::{
    FAILED,
    access_log::{self, Outcome, Replay},
    cli::{self, Cli},
    table::{Align, Cell, Table, output_has_colour},
};

/// Prints the logged requests that the file with this text would have limited.
pub(super) fn run(cli: &Cli, arguments: &cli::Replay, text: &str) -> anyhow::Result<ExitCode> {
    anyhow::ensure!(
        cli.region.is_none(),
        "a requests file is replayed from an access log of this host; leave out --region"
    );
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
        replay.request(&entry)?;
    }
    let outcome = replay.finish(entries.unreadable);
    if let Some(kind) = entries.other_kind.filter(|_| outcome.requests == 0) {
        anyhow::bail!("{log}: {}", kind.in_place_of("a gate's access log"));
    }
    ensure!(
        outcome.requests > 0 || outcome.unreadable_lines == 0,
        "{log} is not a gate's access log, which has one JSON object a line in UTF-8, with a `time` like \
         2026-12-25T22:03:16.123Z; pass a compressed log through `zcat` to `--log -`"
    );
    if cli.json {
        print_json(&outcome)?;
    } else {
        print!("{}\n{}", table(&outcome), summary(&outcome));
    }
    Ok(ExitCode::SUCCESS)
}

fn table(outcome: &Outcome) -> String {
    let columns = [
        ("LIMIT", Align::Left),
        ("KEY", Align::Left),
        ("REQUESTS", Align::Right),
        ("LIMITED", Align::Right),
        ("IN THE LOG", Align::Right),
    ];
    let mut table = Table::new(&columns, output_has_colour());
    for limit in &outcome.limits {
        let mode = if limit.is_shadow { " (shadow)" } else { "" };
        let has_gaps = outcome
            .not_evaluated
            .iter()
            .any(|gap| gap.limit == limit.name);
        let doubt = if has_gaps { "?" } else { "" };
        let cells = [
            format!("{}{mode}", limit.name),
            "(all)".to_owned(),
            limit.requests.to_string(),
            format!("{}{doubt}", limit.limited),
            limit.limited_in_log.to_string(),
        ];
        table.row(cells.map(Cell::from));
        for key in limit.keys.iter().filter(|key| !key.key.is_empty()) {
            let cells = [
                String::new(),
                printable(&key.key),
                key.requests.to_string(),
                key.limited.to_string(),
                String::new(),
            ];
            table.row(cells.map(Cell::from));
        }
    }
    table.to_string()
}

fn summary(outcome: &Outcome) -> String {
    let Outcome {
        requests, limited, ..
    } = outcome;
    let mut text = format!("{limited} of {requests} requests would have been limited\n");
    for (count, what) in [
        (
            outcome.shadow_limited,
            "further requests over a limit in shadow mode",
        ),
        (outcome.banned, "requests of banned clients"),
        (outcome.without_route, "requests without a route"),
        (
            outcome.address_not_allowed,
            "requests from outside their route's `from`",
        ),
        (
            outcome.without_customer,
            "requests without a customer that their route accepts",
        ),
        (outcome.repeated_value, "requests with a repeated value"),
        (outcome.unreadable_lines, "unreadable lines"),
    ] {
        if count > 0 {
            let _ = writeln!(text, "{what}: {count}");
        }
    }
    for (limits, lacking, consequence) in [
        (
            &outcome.only_for_actions,
            "calls of actions",
            "are left out",
        ),
        (
            &outcome.shared_with_actions,
            "calls of actions",
            "may refuse more",
        ),
        (&outcome.reading_bodies, "bodies", "are left out"),
    ] {
        if !limits.is_empty() {
            let _ = writeln!(
                text,
                "the log has no {lacking}, so these limits {consequence}: {}",
                limits.join(", ")
            );
        }
    }
    for gap in &outcome.not_evaluated {
        let _ = writeln!(
            text,
            "cannot evaluate the limit \"{}\" for {} of the requests: {}",
            gap.limit, gap.requests, gap.message
        );
    }
    text
}
