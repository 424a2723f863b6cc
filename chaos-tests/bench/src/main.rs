//! `weir-bench`: measures the data plane and idle daemons.

mod accuracy;
mod added;
mod against;
mod attached;
mod edge;
mod experiment;
mod features;
mod flood;
mod footprint;
mod frame;
mod gate;
mod goodput;
mod idle;
mod instructions;
mod laboratory;
mod lists;
mod plan;
mod plot;
mod processor;
mod record;
mod report;
mod row;
mod testbed;
mod traffic;
mod variant;

use std::{env, fmt::Display, path::PathBuf, process::ExitCode, time::Duration};

use anyhow::{Context as _, Result};
use clap::{Args, Parser};
use serde::Serialize;
use weir_chaos::interrupt;

use crate::{against::Comparison, edge::EdgeCosts, laboratory::Laboratory, report::Report};

/// Measure the data plane or idle daemons
///
/// Example: bench data-plane --quick
#[derive(Debug, Parser)]
#[command(name = "bench", version, propagate_version = true)]
enum Bench {
    /// Compare the CPU time for each packet with an empty program and with other limiters
    ///
    /// Example: bench data-plane --quick
    ///
    /// Example: bench data-plane --against HEAD
    DataPlane(DataPlane),
    /// Measure memory and CPU time of the daemons of a fleet with limits and without packets
    ///
    /// Example: bench idle --seconds 60
    Idle(Idle),
    /// Measure the time and memory that a daemon needs to load a long list in each form
    ///
    /// Example: bench lists --entries 100000
    Lists(lists::Lists),
}

#[derive(Debug, Args)]
struct Idle {
    /// Number of limits
    #[arg(long, value_name = "N", default_value_t = 100)]
    limits: usize,
    /// Duration in seconds
    #[arg(long, value_name = "S", default_value_t = 60)]
    seconds: u64,
    /// Print one JSON object on standard output; progress goes to standard error
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
struct DataPlane {
    /// Measure only the figures with bars and one of each other kind, in short windows
    #[arg(long)]
    quick: bool,
    /// Measure only what an experiment adds to the cost of a packet
    #[arg(long, conflicts_with_all = ["against", "gate", "record"])]
    experiment: bool,
    /// Measure only what 100,000 bans add to the cost of a packet, beside xdp-filter and nftables
    #[arg(long, conflicts_with_all = ["against", "experiment", "gate", "record"])]
    bans: bool,
    /// Measure only what `prefer = "known"` adds to the cost of a packet, calm and under pressure
    #[arg(long, conflicts_with_all = ["against", "bans", "experiment", "gate", "record"])]
    prefer: bool,
    /// Measure only what a drop costs at the tc hook, beside native XDP and nftables
    #[arg(long, conflicts_with_all = ["against", "bans", "experiment", "gate", "prefer", "record"])]
    hooks: bool,
    /// Measure only the edge policy: limits, a block list and bans together, beside nftables
    #[arg(long, conflicts_with_all = ["against", "bans", "experiment", "gate", "hooks", "prefer", "record"])]
    edge: bool,
    /// Print one JSON object on standard output; progress goes to standard error
    #[arg(long)]
    json: bool,
    /// Number of windows for each variant; ratios compare successive windows
    #[arg(long, value_name = "N")]
    pairs: Option<usize>,
    /// Length of a window in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 200)]
    window: u64,
    /// Fail also if a ratio is below its bar, and not only if a packet executes too many instructions
    #[arg(long)]
    gate: bool,
    /// Fail only for the instructions, which do not depend on the machine; this is the default
    #[arg(long, conflicts_with_all = ["against", "bans", "experiment", "hooks", "prefer"])]
    gate_instructions: bool,
    /// File with the bars
    #[arg(long, value_name = "FILE", default_value = gate::DEFAULT_PATH)]
    bars: PathBuf,
    /// Store the figures in docs/bench, and the counts of instructions in docs/internals
    #[arg(long)]
    record: bool,
    /// Daemon to measure [default: that of this build]
    #[arg(long, value_name = "FILE")]
    weir_node: Option<PathBuf>,
    /// Measure the XDP programs of this build and of a commit, and other limiters, side by side
    #[arg(
        long,
        value_name = "COMMIT",
        requires = "against_node",
        conflicts_with = "gate"
    )]
    against: Option<String>,
    /// Numbers of sources for that comparison [default: 1,100000,1000000]
    #[arg(
        long,
        value_name = "N,...",
        value_delimiter = ',',
        value_parser = clap::value_parser!(u32).range(1..=1_000_000),
        requires = "against",
        conflicts_with = "record"
    )]
    sources: Vec<u32>,
    /// Daemon of that commit, which `cargo xtask` builds
    #[arg(long, value_name = "FILE", hide = true, requires = "against")]
    against_node: Option<PathBuf>,
}

fn main() -> ExitCode {
    let bench = Bench::parse();
    interrupt::run(|| bench.run())
}

impl Bench {
    fn run(self) -> Result<bool> {
        match self {
            Self::DataPlane(data_plane) => data_plane.run(),
            Self::Idle(idle) => idle.run().map(|()| true),
            Self::Lists(lists) => lists.run().map(|()| true),
        }
    }
}

impl Idle {
    fn run(self) -> Result<()> {
        let options = idle::Options {
            limits: self.limits,
            length: Duration::from_secs(self.seconds.max(1)),
        };
        let costs = idle::run(options)?;
        if self.json {
            println!("{}", serde_json::to_string(&costs)?);
        } else {
            print!("{}", idle::markdown(options, &costs));
        }
        Ok(())
    }
}

impl DataPlane {
    fn run(self) -> Result<bool> {
        let weir_node = match self.weir_node {
            Some(path) => path,
            None => {
                let own = env::current_exe().context("cannot find the path of this program")?;
                own.with_file_name("weir-node")
            }
        };
        let rounds = self.pairs.unwrap_or(if self.quick { 3 } else { 7 });
        if self.experiment {
            print(&experiment::Costs::measure(rounds.max(1))?, self.json)?;
            return Ok(true);
        }
        let window = Duration::from_millis(self.window.max(1));
        let form = if self.quick { "--quick " } else { "" };
        let options = format!("{form}--pairs {rounds} --window {}", self.window);
        let open = || Laboratory::open(window, rounds.max(1));
        if self.bans || self.prefer || self.hooks {
            let feature = match (self.bans, self.hooks) {
                (true, _) => added::Feature::bans(),
                (_, true) => added::Feature::hooks(&weir_node),
                _ => added::Feature::prefer(&weir_node),
            };
            print(&added::Costs::measure(&open()?, &feature)?, self.json)?;
            return Ok(true);
        }
        if self.edge {
            let costs = EdgeCosts::measure(&open()?)?;
            match self.json {
                true => println!("{}", serde_json::json!({ "edge": costs })),
                false => print!("{costs}"),
            }
            return Ok(report_misses(&costs.misses()));
        }
        if let (Some(commit), Some(other)) = (self.against, self.against_node) {
            let builds = [weir_node.as_path(), &other];
            let pools: &[u32] = match (self.sources.is_empty(), self.quick) {
                (false, _) => &self.sources,
                (true, true) => &against::QUICK_POOLS,
                (true, false) => &against::POOLS,
            };
            let comparison = Comparison::measure(&open()?, commit, builds, pools)?;
            print(&comparison, self.json)?;
            if self.record {
                record::comparison(&comparison, &options)?;
            }
            return Ok(true);
        }
        // Report an unreadable file before the measurement.
        let bars = if self.gate {
            gate::read(&self.bars)?
        } else {
            Vec::new()
        };
        let report = Report::measure(&open()?, &weir_node, self.quick)?;
        print(&report, self.json)?;
        if self.record {
            record::report(&report, &options)?;
        }
        let mut misses = gate::misses(&bars, &report.ratios);
        misses.extend(features::misses(&report.features));
        misses.extend(report.edge.misses());
        Ok(report_misses(&misses))
    }
}

/// Prints the missed bars and bounds. Returns true if there are none.
fn report_misses(misses: &[String]) -> bool {
    for miss in misses {
        eprintln!("missed: {miss}");
    }
    misses.is_empty()
}

fn print(figures: &(impl Serialize + Display), json: bool) -> Result<()> {
    if json {
        println!("{}", serde_json::to_string(figures)?);
    } else {
        print!("{figures}");
    }
    Ok(())
}
