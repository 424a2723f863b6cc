//! `bench gateway`: measures the gateway beside other proxies.

mod load;
mod proxies;
mod report;

use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Parser;
use weir_bench_servers::{Cpus, Programs};

use crate::{
    load::Case,
    proxies::{Proxy, start_backend, start_proxy},
    report::{Report, Row},
};

/// Measure the gateway beside other proxies: same backend, same CPU, same features
///
/// All traffic stays on loopback. The exit status is 1 if a figure misses its bar.
///
/// Example: cargo xtask bench gateway --rivals nginx,envoy --json
#[derive(Debug, Parser)]
#[command(name = "weir-gateway-bench", version)]
struct Arguments {
    /// Proxies to run beside Weir
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "nginx,envoy,haproxy,caddy,traefik"
    )]
    rivals: Vec<Proxy>,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=60))]
    seconds: u32,
    /// Turns of each proxy in each case; a figure is their median
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=99))]
    rounds: u32,
    /// Print one JSON object on standard output
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    programs: Programs,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match run(Arguments::parse()).await {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Returns false if a figure misses its bar.
async fn run(arguments: Arguments) -> Result<bool> {
    let programs = arguments.programs;
    let rivals = arguments
        .rivals
        .iter()
        .filter(|&&proxy| proxy != Proxy::Weir);
    let all = Vec::from_iter([&Proxy::Weir].into_iter().chain(rivals));
    let compared = |case| all.iter().map(move |&&proxy| (proxy, case));
    let plan = compared(Case::Http1).chain(compared(Case::Http2));
    let alone = [Case::ManyRoutes, Case::ManyPatterns, Case::Limited];
    let plan = plan.chain(alone.map(|case| (Proxy::Weir, case)));

    // The proxies take turns on one CPU. The backend and the load share another.
    let cpus = Cpus::new()?;
    cpus.pin(0)?;
    let backend = start_backend(&programs).await?;
    cpus.pin(1)?;
    let mut entrants = Vec::new();
    for (proxy, case) in plan {
        let server = start_proxy(&programs, proxy, case, backend.port).await?;
        entrants.push((proxy, case, server, Vec::new()));
    }
    cpus.pin(0)?;
    for round in 0..=arguments.rounds {
        for (proxy, case, server, rows) in &mut entrants {
            let row = Row::measure(*proxy, *case, server, arguments.seconds);
            let row = row.with_context(|| format!("{proxy:?}, {case:?}"))?;
            // The first round opens connections and fills caches.
            if round > 0 {
                eprintln!("{row}");
                rows.push(row);
            }
        }
    }
    let report = Report::new(
        entrants
            .iter()
            .map(|(.., rows)| Row::median(rows))
            .collect(),
    );
    if arguments.json {
        println!("{}", serde_json::to_string(&report)?);
    } else {
        print!("{report}");
    }
    Ok(report.has_passed())
}
