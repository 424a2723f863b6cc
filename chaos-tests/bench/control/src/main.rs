//! `bench control`: measures a leader's tick, traffic and convergence with many nodes and limits.
#![forbid(unsafe_code)]

mod fleet;
mod gates;
mod grid;
mod load;
mod loopback;
mod measure;
mod processor;
mod start;
mod table;
mod wire;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, ValueEnum};
use serde::{Deserialize, Serialize};

use crate::{grid::Grid, measure::Row};

/// Measure the control plane: leader tick, bytes, memory, convergence
///
/// Over gRPC: the leader's real service and the clients of all nodes run in one process, on loopback and in
/// real time, with one thread for the leader and one for the nodes. A setting that two cores cannot carry is
/// reported, and larger ones are skipped.
///
/// Simulated: the protocol's real core and wire format run on one thread. The leader and the nodes take
/// turns, and only the leader's CPU time is measured.
///
/// Example: cargo xtask bench control --nodes 10,100 --limits 10,100
#[derive(Clone, Debug, Parser)]
#[command(name = "weir-control-bench", version)]
struct Arguments {
    /// Numbers of nodes
    #[arg(long, value_delimiter = ',', default_value = "10,100,1000", value_parser = positive)]
    nodes: Vec<usize>,
    /// Numbers of limits
    #[arg(long, value_delimiter = ',', default_value = "10,100,1000", value_parser = positive)]
    limits: Vec<usize>,
    /// Percentages of pairs of node and limit whose demand changes in each tick
    #[arg(long, value_delimiter = ',', default_value = "0,10,100", value_parser = clap::value_parser!(u32).range(0..=100))]
    changing: Vec<u32>,
    /// Connections between the leader and its nodes
    #[arg(long, value_delimiter = ',', default_value = "grpc,simulated")]
    transport: Vec<Transport>,
    /// Give each node of the simulated rows a gate
    #[arg(long)]
    gates: bool,
    /// Use TLS on the streams of gRPC, as a fleet with a secret does
    #[arg(long)]
    tls: bool,
    /// Number of measured ticks; a p99 needs a hundred
    #[arg(long, default_value_t = 120, value_parser = positive)]
    ticks: usize,
    /// Print one JSON object on standard output
    #[arg(long)]
    json: bool,
    /// Print the tables of docs/benchmarks.md on standard output
    #[arg(long, conflicts_with = "json")]
    markdown: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Transport {
    /// Real streams on loopback
    Grpc,
    /// Encoded messages without a network
    Simulated,
}

/// A setting that two cores cannot carry over gRPC.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct NotCarried {
    nodes: usize,
    limits: usize,
    changing: u32,
    why: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Report {
    rows: Vec<Row>,
    not_carried: Vec<NotCarried>,
}

fn positive(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(0) => Err("the number must be at least 1".to_owned()),
        Ok(number) => Ok(number),
        Err(error) => Err(format!("{error}")),
    }
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Result<()> {
    let report = Grid::new(arguments).run()?;
    if arguments.json {
        println!("{}", serde_json::to_string(&report)?);
    } else if arguments.markdown {
        print!("{}", table::markdown(&report));
    }
    Ok(())
}
