//! `weir nodes`.

use std::process::ExitCode;

use weir_proto::{admin::v1, gate::v1::FiguresQuestion};

use super::{ask, gates::Gates, print_json};
use crate::{
    cli::Cli,
    number::{allowed, for_each, short, span},
    table::{Align, Cell, Table, Tone, output_has_colour, printable},
    view::{NodeLimit, NodeLimits, Nodes},
};

/// Prints every limit on every node.
pub(super) fn run(cli: &Cli) -> anyhow::Result<ExitCode> {
    let reply = ask(cli, async |mut client| {
        client.nodes(v1::NodesRequest {}).await
    })?;
    let nodes = Nodes::from(reply);
    let gates = Gates::ask(cli, FiguresQuestion::default());
    if cli.json {
        print_json(&gates.beside(&nodes))?;
    } else if nodes.nodes.is_empty() {
        println!("no nodes");
    } else {
        print!("{}", table(&nodes, output_has_colour()));
        if nodes.nodes.iter().any(|node| node.version.is_some()) {
            print!("\n{}", versions(&nodes, output_has_colour()));
        }
        gates.print_gates();
        gates.print_error();
        if !nodes.nodes.iter().any(|node| node.is_leader) {
            eprintln!(
                "note: no member leads, so this list may be incomplete; {} says why",
                cli.hint("`weir status`")
            );
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn table(nodes: &Nodes, has_colour: bool) -> Table {
    let columns = [
        ("NODE", Align::Left),
        ("LIMIT", Align::Left),
        ("SHARE", Align::Right),
        ("OF RATE", Align::Right),
        ("FLOOR", Align::Right),
        ("OFFERED", Align::Right),
        ("ADMITTED", Align::Right),
        ("DROPPED", Align::Right),
        ("BY OTHERS", Align::Right),
        ("UNIT", Align::Left),
        ("LEASE LEFT", Align::Right),
    ];
    let mut table = Table::new(&columns, has_colour);
    for node in &nodes.nodes {
        if node.limits.is_empty() {
            table.row([name(node), Cell::missing()]);
        }
        for limit in &node.limits {
            table.row([
                name(node),
                limit.limit.clone().into(),
                allowed(limit.share, limit.per.is_some(), limit.block).into(),
                part(limit.share, limit.rate).into(),
                for_each(limit.floor, limit.per.is_some()).into(),
                short(limit.offered).into(),
                short(limit.admitted).into(),
                short(limit.dropped).into(),
                short(limit.dropped_elsewhere).into(),
                format!("{}/s", limit.unit).into(),
                lease(limit),
            ]);
        }
    }
    table.without_zeros("BY OTHERS")
}

fn versions(nodes: &Nodes, has_colour: bool) -> Table {
    let columns = ["DAEMON", "VERSION", "COMMIT"].map(|name| (name, Align::Left));
    let mut table = Table::new(&columns, has_colour);
    let cell =
        |text: &Option<String>| Cell::or_missing(printable(text.as_deref().unwrap_or_default()));
    for node in &nodes.nodes {
        table.row([
            node.node.name.clone().into(),
            cell(&node.version),
            cell(&node.commit),
        ]);
    }
    table
}

fn name(node: &NodeLimits) -> Cell {
    let name = &node.node.name;
    match (node.live, node.is_leader) {
        (false, _) => Cell::new(format!("{name} (gone)"), Tone::Bad),
        (true, true) => format!("{name} (leader)").into(),
        (true, false) => name.clone().into(),
    }
}

fn part(share: f64, rate: f64) -> String {
    if rate > 0.0 {
        format!("{:.1} %", share / rate * 100.0)
    } else {
        String::new()
    }
}

fn lease(limit: &NodeLimit) -> Cell {
    match (limit.on_floor, limit.lease_left_ms) {
        (true, _) => Cell::new("on floor", Tone::Bad),
        (false, Some(left)) => span(left).into(),
        (false, None) => Cell::missing(),
    }
}
