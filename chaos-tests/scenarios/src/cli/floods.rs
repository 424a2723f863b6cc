//! `floods`: compares limiters by the honest clients that pass in a flood.

use std::time::Duration;

use anyhow::Result;
use serde_json::json;
use weir_chaos_arguments::floods::Floods;

use crate::{environment::Environment, floods};

pub(super) fn run(arguments: &Floods) -> Result<bool> {
    arguments.check()?;
    let length = Duration::from_secs(arguments.seconds);
    let mut cells = Vec::new();
    for row in arguments.rows() {
        let of_row = floods::run(row, &arguments.columns(row), length)?;
        eprintln!("\n{}", floods::table(&of_row));
        cells.extend(of_row);
    }
    let machine = Environment::here();
    if arguments.json {
        println!(
            "{}",
            json!({ "machine": machine, "seconds": arguments.seconds, "cells": cells })
        );
    } else {
        println!("{}\n{machine}", floods::table(&cells));
    }
    Ok(true)
}
