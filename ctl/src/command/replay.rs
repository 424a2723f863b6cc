//! `weir replay`.

use std::{fs, process::ExitCode, sync::Arc};

use anyhow::Context as _;
use tokio::sync::Semaphore;
use weir_language::{Draft, FileKind};
use weir_proto::admin::v1;

use super::{WRONG_USAGE, check::verdict, print_json, replay_requests, warn, with_runtime};
use crate::{
    FAILED,
    cli::{self, Cli},
    client::{self, Channel, Client, ClientError, admin_on, cause},
    number::{counted, short, span},
    replay::{LimitOutcome, NodeRecord, Outcome, Record, SourceRecord, replay},
    source::MAX_FLEET_BYTES,
    table::{Align, Cell, Table, Tone, output_has_colour},
    view::{Applied, Node, UNKNOWN},
};

/// Maximum number of members that are asked at once. The others wait here, where their `--timeout` does not run yet.
const MAX_OPEN_QUESTIONS: usize = 24;
/// Maximum number of sources to request, over all limits.
const SOURCES: u32 = 100;
/// Settings of a limit that do not affect which traffic it matches.
const AMOUNTS: [&str; 10] = [
    "block",
    "rate",
    "burst",
    "promise",
    "excess",
    "floor",
    "on_expiry",
    "mode",
    "prefer",
    "ban_for",
];

/// Maximum size of a file from `--save`. A larger one is refused.
const MAX_RECORD_BYTES: u64 = 64_000_000;

/// Prints the traffic that a file would have limited.
pub(super) fn run(cli: &Cli, arguments: &cli::Replay) -> anyhow::Result<ExitCode> {
    let document = match arguments.file.read(MAX_FLEET_BYTES) {
        Ok(document) => document,
        Err(error) => {
            eprintln!("weir: {error}");
            return Ok(ExitCode::from(WRONG_USAGE));
        }
    };
    let is_for_requests = arguments
        .file
        .kind_among(&document, &[FileKind::Packets, FileKind::Requests])?
        == FileKind::Requests;
    if is_for_requests && arguments.demand.is_none() && arguments.save.is_none() {
        return replay_requests::run(cli, arguments, &document);
    }
    if is_for_requests || arguments.log.is_some() {
        eprintln!("weir: --log is for requests files, --demand and --save are for limits files");
        return Ok(ExitCode::from(WRONG_USAGE));
    }
    let Draft {
        outcome: checked,
        document,
        ..
    } = Draft::of(&document);
    let Some(policy) = &checked.value else {
        for problem in &checked.problems {
            eprintln!("{}:{problem}", arguments.file);
        }
        eprintln!("{}", verdict(&arguments.file, &checked.problems));
        return Ok(ExitCode::from(FAILED));
    };
    let (record, changed) = match &arguments.demand {
        Some(path) => {
            let text = match path.read(MAX_RECORD_BYTES) {
                Ok(text) => text,
                Err(error) => {
                    eprintln!("weir: {error}");
                    return Ok(ExitCode::from(WRONG_USAGE));
                }
            };
            let record =
                serde_json::from_str(&text).map_err(|error| match FileKind::of(&text) {
                    Some(kind) => anyhow::anyhow!(
                        "{path}: {}",
                        kind.in_place_of("a file that --save has written")
                    ),
                    None => anyhow::anyhow!("{path} was not written by --save: {error}"),
                })?;
            (record, Vec::new())
        }
        None => with_runtime(recorded(cli, document))?,
    };
    if let Some(path) = &arguments.save {
        let text = serde_json::to_string(&record).context("cannot encode the record as JSON")?;
        fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))?;
    }
    let outcome = replay(policy, &record, &changed);
    if cli.json {
        print_json(&outcome)?;
    } else {
        print!("{}", page(&outcome, output_has_colour()));
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the recorded demand of all members, and the limits whose traffic would change.
async fn recorded(cli: &Cli, document: String) -> anyhow::Result<(Record, Vec<String>)> {
    let channel = client::channel(cli, cli.timeout).await?;
    let mut client = admin_on(channel.clone());
    let request = v1::OverviewRequest {
        top: SOURCES,
        ..v1::OverviewRequest::default()
    };
    let overview = client.overview(request).await.map_err(ClientError::from)?;
    let overview = overview.into_inner();
    let own = client.demand(v1::DemandRequest {}).await;
    let own = own.map_err(ClientError::from)?.into_inner();
    let asked = own.node.clone().unwrap_or_default();
    let mut record = Record {
        nodes: vec![NodeRecord::of(asked.name.clone(), own)],
        missing: Vec::new(),
        sources: overview.sources.into_iter().map(source).collect(),
    };
    let members = overview.fleet.unwrap_or_default().members.into_iter();
    let nodes = members.filter_map(|member| member.node);
    // The requests run in parallel, since each missing host costs the whole time limit.
    let slots = Arc::new(Semaphore::new(MAX_OPEN_QUESTIONS));
    let questions: Vec<_> = nodes
        .filter(|node| node.id != asked.id)
        .map(|node| {
            let Node { node, name, .. } = Node::of(Some(node));
            let answer = demand(channel.on_member(Some(&node)), slots.clone());
            (name, tokio::spawn(answer))
        })
        .collect();
    for (name, answer) in questions {
        match answer.await? {
            Ok(demand) => record.nodes.push(NodeRecord::of(name, demand)),
            Err(error) => {
                warn(
                    cli,
                    &format!("the demand of {name} is missing: {}", cause(&error)),
                );
                record.missing.push(name);
            }
        }
    }
    let changed = changed(client, document).await?;
    Ok((record, changed))
}

fn source(source: v1::OverviewSource) -> SourceRecord {
    let unit = source.unit().name().unwrap_or(UNKNOWN).to_owned();
    let heavy = source.source.unwrap_or_default();
    SourceRecord {
        limit: source.limit,
        unit,
        source: heavy.source,
        offered: heavy.offered,
    }
}

/// Asks a member through the node, once one of the slots is free.
async fn demand(of_member: Channel, slots: Arc<Semaphore>) -> anyhow::Result<v1::DemandReply> {
    let _slot = slots.acquire().await?;
    let reply = admin_on(of_member).demand(v1::DemandRequest {}).await;
    Ok(reply.map_err(ClientError::from)?.into_inner())
}

async fn changed(mut client: Client, document: String) -> anyhow::Result<Vec<String>> {
    let request = v1::ApplyRequest {
        document,
        dry_run: true,
        ..v1::ApplyRequest::default()
    };
    let reply = client.apply(request).await.map_err(ClientError::from)?;
    let changes = Applied::of(reply.into_inner(), true).changes.into_iter();
    let matches_others = changes.filter(|change| {
        let mut fields = change.fields.iter();
        change.change == "changed" && fields.any(|field| !AMOUNTS.contains(&field.field.as_str()))
    });
    Ok(matches_others
        .map(|change| change.entry.parts().1.to_owned())
        .collect())
}

fn page(outcome: &Outcome, has_colour: bool) -> String {
    let milliseconds = outcome.seconds as u64 * 1_000;
    let mut page = format!(
        "demand of the last {} on {}",
        span(milliseconds),
        counted(outcome.nodes.len(), "host")
    );
    if !outcome.missing.is_empty() {
        page += &format!("; WITHOUT {}, not reached", outcome.missing.join(", "));
    }
    page += &format!("\n\n{}", limits(outcome, has_colour));
    let unknown = outcome.limits.iter();
    let unknown: Vec<String> = unknown
        .filter_map(|limit| Some(format!("{}: {}\n", limit.limit, limit.unknown?)))
        .collect();
    if !unknown.is_empty() {
        page += &format!("\n{}", unknown.concat());
    }
    if !outcome.sources.is_empty() {
        page += &format!("\n{}", sources(outcome, has_colour));
    }
    page
}

fn limits(outcome: &Outcome, has_colour: bool) -> Table {
    let columns = [
        ("LIMIT", Align::Left),
        ("RATE", Align::Right),
        ("OFFERED", Align::Right),
        ("AT MOST", Align::Right),
        ("WOULD DROP", Align::Right),
        ("OF IT", Align::Right),
        ("LIMITED FOR", Align::Right),
        ("UNIT", Align::Left),
    ];
    let mut table = Table::new(&columns, has_colour);
    for limit in &outcome.limits {
        let known = limit.unknown.is_none();
        let number = |number: f64| {
            if known {
                short(number).into()
            } else {
                Cell::missing()
            }
        };
        table.row([
            limit.limit.clone().into(),
            short(limit.rate).into(),
            number(limit.offered),
            number(limit.offered_most),
            if known {
                dropped(limit)
            } else {
                Cell::missing()
            },
            if known {
                part(limit).into()
            } else {
                Cell::missing()
            },
            match limit.limited_seconds {
                0 => Cell::missing(),
                seconds => span(seconds as u64 * 1_000).into(),
            },
            format!("{}/s", limit.unit).into(),
        ]);
    }
    table
}

fn dropped(limit: &LimitOutcome) -> Cell {
    let text = short(limit.dropped);
    match (limit.dropped > 0.0, limit.shadow) {
        (false, _) => text.into(),
        (true, true) => format!("({text})").into(),
        (true, false) => Cell::new(text, Tone::Bad),
    }
}

fn part(limit: &LimitOutcome) -> String {
    if limit.offered > 0.0 {
        format!("{:.1} %", limit.dropped / limit.offered * 100.0)
    } else {
        String::from("0.0 %")
    }
}

fn sources(outcome: &Outcome, has_colour: bool) -> Table {
    let columns = [
        ("SOURCE", Align::Left),
        ("LIMIT", Align::Left),
        ("SENDS", Align::Right),
        ("WOULD DROP", Align::Right),
        ("UNIT", Align::Left),
    ];
    let mut table = Table::new(&columns, has_colour);
    for source in &outcome.sources {
        table.row([
            match source.is_destination {
                true => format!("all to {}", source.source).into(),
                false => source.source.clone().into(),
            },
            source.limit.clone().into(),
            format!("~{}", short(source.offered)).into(),
            Cell::new(format!("~{}", short(source.dropped)), Tone::Bad),
            format!("{}/s", source.unit).into(),
        ]);
    }
    table
}
