//! `bench experiments`: a shop tests two checkouts, and Weir's counts are compared with those of its visitors.

mod cost;
mod counts;
mod visitors;

use anyhow::Result;
use clap::{Args, ValueEnum};
use weir_bench_servers::Checks;

/// Measure A/B tests: exact counts under failures, memory, and the cost of a flag
///
/// All programs run in a network namespace that has only loopback. The exit status is 1 if a result is wrong, or a count
/// of instructions exceeds its bound.
///
/// Example: cargo xtask bench experiments --parts leader,reloads
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Parts to run [default: all]
    #[arg(long, value_delimiter = ',')]
    parts: Vec<Part>,
    /// Kill the leader once, as in CI
    #[arg(long, conflicts_with = "parts")]
    short: bool,
    /// Print one JSON object on standard output
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Part {
    /// A million buyers on a gate alone
    Alone,
    /// A million buyers in a fleet, with exposure and outcome at different gates
    Fleet,
    /// The leader is killed 20 times, and gates are reloaded
    Leader,
    /// A gate alone is reloaded 30 times, restarted, and killed
    Reloads,
    /// The instructions that a flag adds to a request
    Cost,
}

/// Returns false if a check has failed.
pub(crate) fn run(Arguments { parts, short, json }: &Arguments) -> Result<bool> {
    let mut checks = Checks::new(!short);
    let usual = if *short {
        &[Part::Leader]
    } else {
        Part::value_variants()
    };
    for part in if parts.is_empty() { usual } else { parts } {
        match part {
            Part::Alone => counts::million_alone(&mut checks)?,
            Part::Fleet => counts::million_in_fleet(&mut checks)?,
            Part::Leader => counts::leader_killed(if *short { 1 } else { 20 }, &mut checks),
            Part::Reloads => counts::reloaded(30, &mut checks),
            Part::Cost => cost::run(&mut checks)?,
        }
    }
    if *json {
        println!("{}", serde_json::to_string(&checks)?);
    } else {
        print!("{checks}");
    }
    Ok(checks.has_passed())
}
