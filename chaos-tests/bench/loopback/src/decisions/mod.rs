//! `bench decisions`: measures the calls of applications beside Redis and throttlecrab.

mod call;
mod connection;
mod crowd;
mod kills;
mod load;
mod memory;
mod redis;
mod report;
mod servers;
mod slots;
mod speed;

use std::time::Duration;

use anyhow::Result;
use clap::{Args, ValueEnum};
use weir_bench_servers::Programs;
use weir_testkit::Fleet;

use self::{report::Report, servers::Contender};

/// Measure the calls of applications: speed and memory beside Redis and throttlecrab, and limits under kills
///
/// All programs run in a network namespace that has only loopback. The exit status is 1 if a guarantee is broken.
///
/// Example: cargo xtask bench decisions --parts cpu --servers weir,redis-increx --rounds 1
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Parts to run [default: all]
    #[arg(long, value_delimiter = ',')]
    parts: Vec<Part>,
    /// Servers of the parts cpu, latency and memory [default: each part has its own]
    #[arg(long, value_delimiter = ',')]
    servers: Vec<Contender>,
    /// Numbers of commands that a connection sends at once
    #[arg(long, value_delimiter = ',', default_value = "1,16", value_parser = clap::value_parser!(u16).range(1..=256))]
    pipelines: Vec<u16>,
    /// Turns of each server
    #[arg(long, default_value_t = 5, default_value_if("short", "true", "1"), value_parser = clap::value_parser!(u16).range(1..=100))]
    rounds: u16,
    /// Seconds of each turn
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=60))]
    seconds: u64,
    /// Calls of all clients together in the parts kills and sentinel. Each kill loses the calls in flight
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(100..=2_000))]
    calls_per_s: u32,
    /// Run Weir alone with small numbers, and check only its guarantees, as in CI
    #[arg(long, conflicts_with = "seconds")]
    short: bool,
    /// Print one JSON object on standard output
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    programs: Programs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// CPU time of a decision under full load
    Cpu,
    /// Latency at 5,000 calls/s
    Latency,
    /// Memory for a million keys
    Memory,
    /// A strict quota on three gates, while its owner is killed
    Kills,
    /// The same on Redis with a replica and Sentinel
    Sentinel,
    /// A limit on concurrent calls whose holders die
    Slots,
}

impl Arguments {
    fn runs(&self, part: Part) -> bool {
        if self.parts.is_empty() {
            return !(self.short && part == Part::Sentinel);
        }
        self.parts.contains(&part)
    }

    /// Returns the chosen servers, or else a part's usual ones.
    fn contenders(&self, usual: &[Contender]) -> Vec<Contender> {
        if !self.servers.is_empty() {
            return self.servers.clone();
        }
        let usual = usual.iter().copied();
        usual
            .filter(|one| !self.short || one.is_gate_alone())
            .collect()
    }

    /// Returns a number of the full form or of the short one.
    fn size<T>(&self, full: T, short: T) -> T {
        if self.short { short } else { full }
    }

    fn turn(&self) -> Duration {
        self.size(Duration::from_secs(self.seconds), Duration::from_millis(20))
    }
}

/// Returns false if a check has failed.
pub(crate) async fn run(arguments: &Arguments) -> Result<bool> {
    let mut report = Report::new(!arguments.short);
    if arguments.runs(Part::Cpu) {
        speed::cpu(arguments, &mut report).await?;
    }
    if arguments.runs(Part::Latency) {
        speed::latency(arguments, &mut report).await?;
    }
    if arguments.runs(Part::Memory) {
        memory::run(arguments, &mut report).await?;
    }
    if arguments.runs(Part::Kills) || arguments.runs(Part::Slots) {
        fleet_trials(arguments, &mut report).await?;
    }
    if arguments.runs(Part::Sentinel) {
        kills::of_redis(arguments, &mut report).await?;
    }
    if arguments.json {
        println!("{}", serde_json::to_string(&report)?);
    } else {
        print!("{report}");
    }
    Ok(report.checks.has_passed())
}

async fn fleet_trials(arguments: &Arguments, report: &mut Report) -> Result<()> {
    eprintln!("starting a fleet for the trials");
    let requests = call::requests(kills::quota(arguments), "strict") + &slots::tables();
    let mut fleet = Fleet::start(&requests, |gate| gate.set_program(&arguments.programs.gate));
    if arguments.runs(Part::Kills) {
        kills::of_gates(&mut fleet, arguments, report).await?;
    }
    if arguments.runs(Part::Slots) {
        slots::run(&fleet, arguments, report).await?;
    }
    Ok(())
}
