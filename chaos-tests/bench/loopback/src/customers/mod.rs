//! `bench customers`: measures minimums, overrides, usage records and API keys on real fleets.

mod api;
mod cost;
mod import;
mod keys;
mod minimums;
mod overrides;
mod service;
mod usage;

use anyhow::Result;
use clap::{Args, ValueEnum};
use weir_bench_servers::{Checks, Programs};

use self::api::Api;

/// Measure minimums beside nginx, and overrides, usage records and API keys
///
/// All programs run in a network namespace that has only loopback. The exit status is 1 if a guarantee is broken,
/// or a count of instructions exceeds its bound.
///
/// Example: cargo xtask bench customers --parts minimums,usage
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Parts to run [default: all]
    #[arg(long, value_delimiter = ',')]
    parts: Vec<Part>,
    /// Run the parts overrides and usage with small numbers, and check only guarantees, as in CI
    #[arg(long)]
    short: bool,
    /// Print one JSON object on standard output
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    programs: Programs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Quiet customers beside a flood, and a lone customer, on three gates and on nginx
    Minimums,
    /// The delay of a change among 100,000 overrides, their memory, and a quota that is raised under load
    Overrides,
    /// Usage records against the service's sums, through reloads, restarts and kills
    Usage,
    /// A new host far from ZooKeeper, revocations and a backup, with 100,000 API keys
    Keys,
    /// Imports of 100,000 API keys and of as many overrides
    Import,
    /// CPU time and instructions that each feature adds to a request
    Cost,
}

impl Arguments {
    fn runs(&self, part: Part) -> bool {
        match self.parts[..] {
            [] => !self.short || matches!(part, Part::Overrides | Part::Usage),
            _ => self.parts.contains(&part),
        }
    }

    /// Returns a number of the full form or of the short one.
    fn size<T>(&self, full: T, short: T) -> T {
        if self.short { short } else { full }
    }
}

/// Returns false if a check has failed.
pub(crate) fn run(arguments: &Arguments) -> Result<bool> {
    type Measure = fn(&mut Api, &Arguments, &mut Checks) -> Result<()>;
    let mut checks = Checks::new(!arguments.short);
    let mut api = None;
    let on_one_fleet: [(_, Measure); 3] = [
        (Part::Minimums, minimums::run),
        (Part::Usage, usage::run),
        (Part::Overrides, overrides::run),
    ];
    for (_, measure) in on_one_fleet
        .into_iter()
        .filter(|(part, _)| arguments.runs(*part))
    {
        measure(
            api.get_or_insert_with(|| Api::start(arguments)),
            arguments,
            &mut checks,
        )?;
    }
    drop(api);
    if arguments.runs(Part::Keys) {
        keys::run(arguments, &mut checks)?;
    }
    if arguments.runs(Part::Import) {
        import::run(arguments, &mut checks)?;
    }
    if arguments.runs(Part::Cost) {
        cost::run(arguments, &mut checks)?;
    }
    if arguments.json {
        println!("{}", serde_json::to_string(&checks)?);
    } else {
        print!("{checks}");
    }
    Ok(checks.has_passed())
}

/// Waits for one of the few steps that are asynchronous.
fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Handle::current().block_on(work)
}
