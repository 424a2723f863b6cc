//! `bench gateway`: measures the gateway beside other proxies.
#![forbid(unsafe_code)]

mod idle;
mod load;
mod proxies;
mod report;
mod stalled;
mod threads;

use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::{Parser, ValueEnum};
use weir_bench_servers::{Cpus, Programs};

use crate::{
    load::Case,
    proxies::{Proxy, start_backend, start_proxy},
    report::{Report, Row, Turn, label},
    stalled::Stall,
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
    /// Parts to run
    #[arg(long, value_delimiter = ',', default_value = "requests,idle,threads")]
    parts: Vec<Part>,
    /// Cases of the part `requests` [default: all]
    #[arg(long, value_delimiter = ',')]
    cases: Vec<Case>,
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// CPU time of a request in each case
    Requests,
    /// Memory of an idle connection, beside HAProxy
    Idle,
    /// Memory of connections whose head, download or upload has stopped
    Stalled,
    /// Decisions of the engine on one thread and on two
    Threads,
}

impl Arguments {
    /// Returns Weir and the chosen rivals.
    fn proxies(&self) -> impl Iterator<Item = Proxy> {
        [Proxy::Weir].into_iter().chain(self.rivals.iter().copied())
    }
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
    let connections = idle::connections()?;
    let mut report = Report::new(match arguments.parts.contains(&Part::Requests) {
        true => measure_requests(&arguments).await?,
        false => Vec::new(),
    });
    if arguments.parts.contains(&Part::Idle) {
        let backend = start_backend(&arguments.programs, false).await?;
        for proxy in arguments
            .proxies()
            .filter(|proxy| matches!(proxy, Proxy::Weir | Proxy::Haproxy))
        {
            let server = start_proxy(&arguments.programs, proxy, Case::Http1, backend.port).await?;
            report.add_idle(proxy, connections, idle::bytes_each(&server, connections)?);
        }
    }
    if arguments.parts.contains(&Part::Stalled) {
        for stall in [Stall::Head, Stall::Download, Stall::Upload] {
            for count in [stalled::MEAN_CONNECTIONS.min(connections), connections] {
                let service = stalled::listen()?;
                let port = service.local_addr()?.port();
                let gate = start_proxy(&arguments.programs, Proxy::Weir, Case::Http1, port).await?;
                report.add_stalled(
                    stall,
                    count,
                    &stalled::measure(&gate, &service, stall, count)?,
                );
            }
        }
    }
    if arguments.parts.contains(&Part::Threads) {
        for keys in [1, 10_000] {
            report.add_scaling(threads::measure(keys, 3 * arguments.rounds).await?);
        }
    }
    if arguments.json {
        println!("{}", serde_json::to_string(&report)?);
    } else {
        print!("{report}");
    }
    Ok(report.has_passed())
}

/// Returns the medians of each proxy in each case.
async fn measure_requests(arguments: &Arguments) -> Result<Vec<Row>> {
    let programs = &arguments.programs;
    let cases = match arguments.cases.is_empty() {
        true => Case::value_variants(),
        false => &arguments.cases,
    };
    // The proxies take turns on one CPU. The backend and the load share another.
    let cpus = Cpus::new()?;
    cpus.pin(0)?;
    let small = start_backend(programs, false).await?;
    let large = start_backend(programs, true).await?;
    cpus.pin(1)?;
    let mut entrants = Vec::new();
    for &case in cases {
        let backend = if case == Case::Large { &large } else { &small };
        for proxy in arguments
            .proxies()
            .filter(|proxy| proxy.takes_part_in(case))
        {
            let server = start_proxy(programs, proxy, case, backend.port).await?;
            entrants.push((proxy, case, server, Vec::new()));
        }
    }
    cpus.pin(0)?;
    for round in 0..=arguments.rounds {
        for (proxy, case, server, turns) in &mut entrants {
            let name = format!("{}, {}", label(*case), label(*proxy));
            let turn = Turn::measure(*case, server, arguments.seconds).context(name.clone())?;
            // The first round opens connections and fills caches.
            if round > 0 {
                eprintln!("{name}: {:.1} µs", turn.cpu_us_per_request);
                turns.push(turn);
            }
        }
    }
    entrants
        .iter()
        .map(|(proxy, case, server, turns)| {
            Row::conclude(*proxy, *case, server, turns, arguments.seconds)
                .with_context(|| format!("{}, {}", label(case), label(proxy)))
        })
        .collect()
}
