//! `documents`: runs the commands that documents show.

use anyhow::Result;
use serde_json::json;
use weir_chaos_arguments::Documents;

use crate::{documents, process};

pub(super) fn run(arguments: &Documents) -> Result<bool> {
    let programs = match &arguments.programs {
        Some(directory) => std::path::absolute(directory)?,
        None => process::own_directory()?,
    };
    let tally = documents::run(&arguments.documents, &programs)?;
    for failure in &tally.failures {
        eprintln!("  ✗ {failure}");
    }
    if arguments.json {
        println!(
            "{}",
            json!({ "run": tally.run, "known": tally.known, "failures": tally.failures })
        );
    } else {
        println!(
            "{} commands run, {} checked, {} failures",
            tally.run,
            tally.known,
            tally.failures.len()
        );
    }
    Ok(tally.failures.is_empty())
}
