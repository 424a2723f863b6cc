//! `bench views`: measures what operators see of the traffic, and what that costs.

mod cost;
mod keys;
mod routes;
mod screen;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, ValueEnum};
use weir_bench_servers::Checks;

/// Measure the console in a browser, the heaviest keys, and the cost of being watched
///
/// All programs run in a network namespace that has only loopback. The exit status is 1 if a result is wrong, or a count
/// of instructions exceeds its bound.
/// With WEIR_PICTURES=DIRECTORY, the parts screen and routes save what the browser shows.
///
/// Example: cargo xtask bench views --parts screen,cost
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Parts to run [default: all]
    #[arg(long, value_delimiter = ',')]
    parts: Vec<Part>,
    /// Run the part keys with few clients, as in CI
    #[arg(long)]
    short: bool,
    /// Compare the cost with this build of weir-gate [default: the same build, unwatched]
    #[arg(long, value_name = "PROGRAM")]
    against: Option<PathBuf>,
    /// Print one JSON object on standard output
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// The rates in a browser against those of the service and the clients, on a gate alone and on a fleet
    Screen,
    /// Ten clients with 1 % of the refusals each, among 100,000 on three gates
    Keys,
    /// The first paint of a page with 5,000 routes and 1,000 limits
    Routes,
    /// The instructions that an open page and `weir tail` add to a request
    Cost,
}

/// Returns false if a check has failed.
pub(crate) fn run(arguments: &Arguments) -> Result<bool> {
    let mut checks = Checks::new(!arguments.short);
    let parts = match &arguments.parts[..] {
        [] if arguments.short => &[Part::Keys],
        [] => Part::value_variants(),
        named => named,
    };
    for part in parts {
        match part {
            Part::Screen => screen::run(&mut checks)?,
            Part::Keys => keys::run(if arguments.short { 5_000 } else { 100_000 }, &mut checks)?,
            Part::Routes => routes::run(&mut checks)?,
            Part::Cost => cost::run(arguments.against.as_deref(), &mut checks)?,
        }
    }
    match arguments.json {
        true => println!("{}", serde_json::to_string(&checks)?),
        false => print!("{checks}"),
    }
    Ok(checks.has_passed())
}
