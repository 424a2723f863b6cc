//! `weir limits`.

use std::process::ExitCode;

use weir_model::prefix::Prefix;
use weir_proto::{admin::v1, gate::v1::FiguresQuestion};

use super::{
    ask,
    gates::Gates,
    heavy_keys, print_json,
    regions::{WorldLimits, note_on_packet_limits},
};
use crate::{
    cli::{self, Cli},
    number::{about, allowed, for_each, short},
    table::{Align, Cell, Table, Tone, output_has_colour},
    view::{Breakdown, HeavySource, Key, Limit, Limits, Top},
};

/// Prints every limit, summed over the fleet, with the heaviest sources if requested.
pub(super) fn run(cli: &Cli, arguments: &cli::Limits) -> anyhow::Result<ExitCode> {
    let top = arguments.top.unwrap_or(0);
    let (reply, gates) = limits_and_gates(cli, top)?;
    let world = WorldLimits::ask(cli, &reply, gates.figures())?;
    let note = note_on_packet_limits(reply.limits.iter().map(|limit| (&limit.name, limit.world)));
    let limits = Limits::of(reply, top > 0);
    if cli.json {
        print_json(&world.with(&gates.beside(&limits)))?;
        return Ok(ExitCode::SUCCESS);
    }
    if limits.limits.is_empty() && gates.has_limits() {
        println!("no packet limits");
    } else if limits.limits.is_empty() {
        println!("no limits; apply some with `weir apply FILE`");
    } else {
        if let Some(node) = &limits.top_of {
            let by_destination = |limit: &Limit| limit.per.is_some_and(Key::is_destination);
            let or_destinations = match limits.limits.iter().any(by_destination) {
                true => " or destinations",
                false => "",
            };
            let brackets = match limits.limits.iter().any(|limit| limit.mode == "shadow") {
                true => "; [ ] marks what a limit in shadow mode would drop",
                false => "",
            };
            println!(
                "limits over the fleet; below each its heaviest sources{or_destinations} at {}\n\
                 (~ marks estimates from sampled packets of the last seconds{brackets})\n",
                node.name
            );
        }
        print!("{}{note}", table(&limits, output_has_colour()));
        for limit in &limits.limits {
            // Matches on another host show that the limit works.
            if let Some(reason) = limit
                .never_matched
                .as_ref()
                .filter(|_| limit.offered == 0.0)
            {
                println!("\n{} has never matched a packet here: {reason}", limit.name);
            }
        }
    }
    gates.print_limits();
    if top > 0 {
        heavy_keys::print(gates.figures());
    }
    gates.print_error();
    world.print();
    Ok(ExitCode::SUCCESS)
}

/// Asks a node, or else a gate without a node, which has no packet limits.
fn limits_and_gates(cli: &Cli, top: u32) -> anyhow::Result<(v1::LimitsReply, Gates)> {
    let question = FiguresQuestion {
        top,
        ..FiguresQuestion::default()
    };
    match ask(cli, async |mut client| {
        client.limits(v1::LimitsRequest { top }).await
    }) {
        Ok(reply) => Ok((reply, Gates::ask(cli, question))),
        Err(error) => Ok((
            v1::LimitsReply::default(),
            Gates::alone(cli, question, error)?,
        )),
    }
}

const NAMES: [(&str, Align); 3] = [
    ("LIMIT", Align::Left),
    ("PROMISE", Align::Left),
    ("MODE", Align::Left),
];
const NUMBERS: [(&str, Align); 8] = [
    ("RATE", Align::Right),
    ("OFFERED", Align::Right),
    ("ADMITTED", Align::Right),
    ("DROPPED", Align::Right),
    ("BY OTHERS", Align::Right),
    ("UNIT", Align::Left),
    ("BURST", Align::Right),
    ("NODES", Align::Right),
];

fn table(limits: &Limits, has_colour: bool) -> Table {
    // Empty columns are left out.
    let has_keys = limits.limits.iter().any(|limit| limit.per.is_some());
    let per = has_keys.then_some(("PER", Align::Left));
    let columns: Vec<_> = NAMES.into_iter().chain(per).chain(NUMBERS).collect();
    let mut table = Table::new(&columns, has_colour);
    for limit in &limits.limits {
        table.row(row(limit, has_keys));
        for cells in limit
            .top
            .iter()
            .flat_map(|top| sources(top, has_keys, limit.mode == "shadow"))
        {
            table.row(cells);
        }
    }
    table.without_zeros("BY OTHERS")
}

fn row(limit: &Limit, has_keys: bool) -> Vec<Cell> {
    let per = limit.per.map(|key| key.to_string()).unwrap_or_default();
    let names = [limit.name.clone(), limit.promise.into(), limit.mode.into()];
    let numbers = [
        allowed(limit.rate, limit.per.is_some(), limit.block),
        short(limit.offered),
        short(limit.admitted),
        short(limit.dropped),
        short(limit.dropped_elsewhere),
        format!("{}/s", limit.unit),
        for_each(limit.burst, limit.per.is_some()),
        limit.nodes.to_string(),
    ];
    let cells = names.into_iter().chain(has_keys.then_some(per));
    cells.chain(numbers).map(Cell::from).collect()
}

/// Returns the rows below a limit. The drops that a limit in shadow mode would make are in brackets.
fn sources(top: &Top, has_keys: bool, is_shadow: bool) -> Vec<Vec<Cell>> {
    let note = |text: &str| vec![vec![Cell::new(format!("  {text}"), Tone::Quiet)]];
    if top.top_left_out {
        return note("(not tracked)");
    }
    if top.top.is_empty() {
        return note("(none seen)");
    }
    let total = top.breakdown.as_ref().map(|breakdown| breakdown.offered);
    let row = |(depth, source): (usize, HeavySource)| {
        let HeavySource {
            offered,
            dropped,
            error,
            leased,
            ..
        } = source;
        let drops = about(dropped, (dropped + error).min(offered));
        let numbers = [
            leased.map(short).unwrap_or_default(),
            about(offered - error, offered),
            String::new(),
            if is_shadow {
                format!("[{drops}]")
            } else {
                drops
            },
        ];
        let part = total.map(|total| percent(weight(&source) / total));
        let part = part.map(|part| format!("{part:>5} ")).unwrap_or_default();
        let name = format!("  {part}{}{}", "  ".repeat(depth), source.source);
        let hot = leased.map(|_| "hot here".to_owned()).unwrap_or_default();
        let names = [name, hot, String::new()];
        let cells = names.into_iter().chain(has_keys.then(String::new));
        cells.chain(numbers).map(Cell::from).collect()
    };
    outline(top).into_iter().map(row).collect()
}

/// The name of the row for the traffic outside all other rows.
const UNLISTED: &str = "(unlisted)";

/// Returns the sources, the networks and the unlisted part, heaviest first. Each network is followed by the entries
/// in it, and each entry has the number of networks around it.
fn outline(top: &Top) -> Vec<(usize, HeavySource)> {
    let Some(Breakdown {
        networks, unlisted, ..
    }) = &top.breakdown
    else {
        return top.top.iter().map(|source| (0, source.clone())).collect();
    };
    let mut entries: Vec<HeavySource> = networks.iter().chain(&top.top).cloned().collect();
    if unlisted.offered > 0.0 {
        entries.push(HeavySource {
            source: UNLISTED.to_owned(),
            offered: unlisted.offered,
            dropped: unlisted.dropped,
            error: unlisted.error,
            leased: None,
        });
    }
    entries.sort_by(|one, other| weight(other).total_cmp(&weight(one)));
    let prefixes: Vec<Option<Prefix>> = entries.iter().map(|one| one.source.parse().ok()).collect();
    // The path of an entry has the ranks of the networks around it, widest first, and then its own.
    let path = |rank: usize| {
        let is_around = |other: &usize| {
            let pair = prefixes[*other].zip(prefixes[rank]);
            pair.is_some_and(|(wider, own)| wider != own && wider.contains(own))
        };
        let mut path: Vec<usize> = (0..prefixes.len()).filter(is_around).collect();
        path.sort_by_key(|other| prefixes[*other].map(Prefix::length));
        path.push(rank);
        path
    };
    let mut paths: Vec<(Vec<usize>, HeavySource)> =
        (0..prefixes.len()).map(path).zip(entries).collect();
    paths.sort_by(|(one, _), (other, _)| one.cmp(other));
    paths
        .into_iter()
        .map(|(path, entry)| (path.len() - 1, entry))
        .collect()
}

/// Returns the rate that an entry accounts for. A prefix is blamed only for its lower bound, and the unlisted part
/// has the rest, so the outermost entries add up to all traffic.
fn weight(entry: &HeavySource) -> f64 {
    match entry.source == UNLISTED {
        true => entry.offered,
        false => entry.offered - entry.error,
    }
}

/// Formats a part of the whole: `97 %`, or `<1 %`.
fn percent(part: f64) -> String {
    match part >= 0.005 {
        true => format!("{:.0} %", 100.0 * part),
        false => "<1 %".to_owned(),
    }
}
