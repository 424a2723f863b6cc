//! `weir usage`.

mod ids;
mod output;
mod totals;

use std::{io::BufReader, process::ExitCode};

use anyhow::{Context as _, ensure};

use super::print_json;
use crate::{
    cli::{Cli, Usage},
    table::printable,
};
use output::Report;
use totals::Totals;

pub(super) fn run(cli: &Cli, arguments: &Usage) -> anyhow::Result<ExitCode> {
    let mut totals = Totals::new(arguments.month);
    let mut mistaken = None;
    for file in &arguments.files {
        let name = printable(&file.to_string());
        let skip = |line, reason: &str| eprintln!("{name}:{line}: skipped: {}", printable(reason));
        let read = file.open_with_kind().and_then(|(kind, lines)| {
            mistaken = mistaken.or(kind.zip(Some(file)));
            totals.read(BufReader::new(lines), skip)
        });
        read.with_context(|| format!("cannot read {name}"))?;
    }
    if let Some((kind, file)) =
        mistaken.filter(|_| !totals.has_records() && totals.lines.broken_lines > 0)
    {
        anyhow::bail!("{file}: {}", kind.in_place_of("usage records"));
    }
    ensure!(
        totals.has_records() || totals.lines.broken_lines == 0,
        "no line is a usage record; expected the files that `usage` names in the table [log] of gates"
    );
    let report = Report::new(&totals);
    report
        .warnings()
        .for_each(|warning| eprintln!("weir: warning: {warning}"));
    match (cli.json, arguments.csv) {
        (true, _) => print_json(&report)?,
        (false, true) => print!("{}", report.csv()),
        (false, false) => print!("{}", report.table()),
    }
    Ok(ExitCode::SUCCESS)
}
