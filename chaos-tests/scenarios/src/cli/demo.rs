//! `demo`: runs the demonstration.

use std::time::Duration;

use anyhow::Result;
use weir_chaos_arguments::demo::Demo;

use crate::demo;

pub(super) fn run(arguments: Demo) -> Result<bool> {
    let options = demo::Options {
        nodes: arguments.nodes,
        length: Duration::from_secs(arguments.seconds),
        zookeeper: arguments.zookeeper,
        out: arguments.out,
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
