//! `bench throttle`: overloads a service behind the gate, and behind its rivals.

#![forbid(unsafe_code)]

mod clients;
mod limits;
mod overload;
mod proxies;
mod records;
mod report;
mod service;

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;
use clap::{Parser, ValueEnum};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use weir_bench_servers::Programs;

use crate::{overload::Bench, proxies::Proxy, report::Report};

/// Overload a service with 8 workers behind the gate and its rivals, and compare what it still does
///
/// All scenarios take 25 minutes. All traffic stays on loopback. The exit status is 1 if one of Weir's
/// results is wrong.
///
/// Example: cargo xtask bench throttle --scenarios ramp --ramp-seconds 20 --plot goodput.svg
#[derive(Debug, Parser)]
#[command(name = "weir-throttle-bench", version)]
struct Arguments {
    /// Scenarios to run [default: all]
    #[arg(long, value_delimiter = ',')]
    scenarios: Option<Vec<Scenario>>,
    /// Proxies to run beside Weir [default: all]
    #[arg(long, value_delimiter = ',', num_args = 0..)]
    rivals: Option<Vec<Proxy>>,
    /// Seconds in which the load grows to 10 times capacity, for each proxy
    #[arg(long, default_value_t = 160, value_parser = clap::value_parser!(u32).range(10..=600))]
    ramp_seconds: u32,
    /// Draw goodput over load into this SVG file
    #[arg(long)]
    plot: Option<PathBuf>,
    /// Print one JSON object on standard output
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    programs: Programs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Scenario {
    /// The load grows from 0 to 10 times capacity
    Ramp,
    /// A step to 1.4 times capacity
    Step,
    /// 12 times the usual requests of priority low
    Flood,
    /// The service is 10 times slower for 30 s
    Slow,
    /// Clients retry 3 times
    Retries,
    /// No overload, then one customer with 10 times its share
    Fairness,
    /// The throttle's cost without overload
    Cost,
    /// 3 instances with 10 slots
    Concurrent,
    /// A gate that holds all slots is killed
    Kill,
    /// Requests wait for a rate limit
    Wait,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    // Clients that time out hold thousands of connections.
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    let rivals = arguments.rivals.as_deref();
    let mut bench = Bench {
        proxies: [&[Proxy::Weir], rivals.unwrap_or(Proxy::value_variants())].concat(),
        programs: arguments.programs,
        report: Report::default(),
    };
    for scenario in arguments
        .scenarios
        .as_deref()
        .unwrap_or(Scenario::value_variants())
    {
        eprintln!("scenario {scenario:?}");
        match scenario {
            Scenario::Ramp => bench.ramp(arguments.ramp_seconds.into()).await,
            Scenario::Step => bench.step().await,
            Scenario::Flood => bench.flood().await,
            Scenario::Slow => bench.slow().await,
            Scenario::Retries => bench.retries().await,
            Scenario::Fairness => bench.fairness().await,
            Scenario::Cost => limits::cost(&mut bench).await,
            Scenario::Concurrent => limits::concurrent(&mut bench).await,
            Scenario::Kill => limits::kill(&mut bench).await,
            Scenario::Wait => limits::wait(&mut bench).await,
        }?;
    }
    let report = bench.report;
    if arguments.json {
        println!("{}", serde_json::to_string(&report)?);
    } else {
        println!("{report}");
    }
    if let Some(path) = arguments.plot.filter(|_| !report.curves.is_empty()) {
        report.draw(&path)?;
    }
    Ok(ExitCode::from(u8::from(!report.is_passed())))
}
