//! `weir schema`. The crate of each reader tests its schema.

use std::process::ExitCode;

use super::print_json;
use crate::cli::SchemaKind;

/// Prints the JSON Schema of a kind of file.
pub(super) fn run(kind: SchemaKind, is_one_line: bool) -> anyhow::Result<ExitCode> {
    let schema = match kind {
        SchemaKind::Requests => include_str!("../../../lib/model/schemas/requests.json"),
        SchemaKind::Packets => include_str!("../../../lib/model/schemas/packets.json"),
        SchemaKind::Regions => include_str!("../../../lib/model/schemas/regions.json"),
        SchemaKind::Gate => include_str!("../../../lib/model/schemas/gate.json"),
        SchemaKind::Node => include_str!("../../../lib/model/schemas/node.json"),
    };
    if is_one_line {
        print_json(&schema.parse::<serde_json::Value>()?)?;
    } else {
        print!("{schema}");
    }
    Ok(ExitCode::SUCCESS)
}
