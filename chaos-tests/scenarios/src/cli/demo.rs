//! `demo`: runs the demonstration.

use std::time::Duration;

use anyhow::Result;
use weir_chaos_arguments::demo::Demo;

use crate::{demo, finding::Finding};

pub(super) fn run(arguments: Demo) -> Result<bool> {
    if arguments.regions {
        return show_regions(arguments.json);
    }
    let options = demo::Options {
        nodes: arguments.nodes,
        length: Duration::from_secs(arguments.seconds),
        zookeeper: arguments.zookeeper,
        out: arguments.out,
        judges_times: !arguments.without_times,
    };
    let figures = demo::run(&options)?;
    if arguments.json {
        eprint!("{}", demo::summary(&figures));
        println!("{}", figures.json());
    } else {
        print!("{}", demo::summary(&figures));
    }
    Ok(figures.passed())
}

fn show_regions(json: bool) -> Result<bool> {
    let figures = demo::regions::run()?;
    let summary = String::from_iter(figures.findings.iter().map(Finding::line));
    if json {
        eprint!("{summary}");
        println!("{}", serde_json::to_string(&figures)?);
    } else {
        print!("{summary}");
    }
    Ok(figures.findings.iter().all(Finding::holds))
}
