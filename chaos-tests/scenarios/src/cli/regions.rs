//! `regions`: measures three regions at real distances.

use anyhow::Result;
use serde_json::json;
use weir_chaos_arguments::regions::Regions;

use crate::{environment::Environment, finding::Finding, world::bench};

pub(super) fn run(arguments: &Regions) -> Result<bool> {
    let rows = bench::run(&arguments.parts, arguments.events)?;
    let table = String::from_iter(rows.iter().map(Finding::line));
    let machine = Environment::here();
    if arguments.json {
        eprint!("{table}");
        println!(
            "{}",
            json!({ "machine": machine, "events": arguments.events, "rows": rows })
        );
    } else {
        println!("{table}\n{machine}");
    }
    Ok(rows.iter().all(Finding::holds))
}
