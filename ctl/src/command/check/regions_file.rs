//! `weir check` for a regions file.

use serde_json::json;
use weir_language::{FileKind, regions};
use weir_model::regions::RegionsFile;

use super::{Output, ProblemReport, print};
use crate::{
    source::Source,
    table::{Align, Table, output_has_colour},
};

/// Prints the problems of the file, or its regions. Returns true if it is valid.
pub(super) fn run(file: &Source, text: &str, output: &mut Output) -> anyhow::Result<bool> {
    let outcome = regions::check(text);
    let report = || {
        let entries = outcome.value.iter().flat_map(|world| &world.regions);
        let rows = entries.map(
            |entry| json!({ "name": entry.name, "portion": entry.percent, "nodes": entry.nodes }),
        );
        json!({
            "file": file.to_string(),
            "document": FileKind::Regions.name(),
            "ok": outcome.value.is_some(),
            "problems": Vec::from_iter(outcome.problems.iter().map(ProblemReport::of)),
            "source": outcome.value.as_ref().map(|world| &world.source),
            "regions": Vec::from_iter(rows),
        })
    };
    print(file, &outcome, output, report, summary)
}

fn summary(world: &RegionsFile) -> String {
    let columns = [
        ("REGION", Align::Left),
        ("PORTION", Align::Right),
        ("NODES", Align::Left),
    ];
    let mut table = Table::new(&columns, output_has_colour());
    for entry in &world.regions {
        table.row([
            entry.name.clone().into(),
            format!("{} %", entry.percent).into(),
            entry.nodes.join(", ").into(),
        ]);
    }
    format!("{table}\nThe source is {}.\n", world.source)
}
