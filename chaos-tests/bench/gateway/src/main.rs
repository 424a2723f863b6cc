//! `bench gateway`: measures the gateway beside other proxies.
#![forbid(unsafe_code)]

mod backend;
mod case;
mod idle;
mod instructions;
mod issuer;
mod load;
mod proxies;
mod report;
mod stalled;
mod threads;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{self, PathBuf},
    process::ExitCode,
};

use anyhow::{Context as _, Result};
use clap::{Parser, ValueEnum};
use weir_bench_servers::{Cpus, Programs, in_sandbox};

use crate::{
    backend::{Backend, Content},
    case::Case,
    issuer::Issuer,
    load::Load,
    proxies::{Proxy, start_proxy},
    report::{Report, Row, Turn, label},
    stalled::Stall,
};

/// Measure the gateway beside other proxies: same backend, same CPU, same features
///
/// All traffic stays in a network namespace. The exit status is 1 after a wrong result, or a count of instructions above
/// its bound. No time makes it fail.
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
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "requests,instructions,idle,threads"
    )]
    parts: Vec<Part>,
    /// Cases of the parts `requests` and `instructions` [default: all]
    #[arg(long, value_delimiter = ',')]
    cases: Vec<Case>,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=60))]
    seconds: u32,
    /// Turns of each proxy in each case; a figure is their median
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=99))]
    rounds: u32,
    /// Directory that keeps the profiles of the part `instructions`, for callgrind_annotate
    #[arg(long, value_name = "DIRECTORY")]
    profiles: Option<PathBuf>,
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
    /// Instructions of a request in the gate, in the cases that have a bound
    Instructions,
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

    fn cases(&self) -> &[Case] {
        match self.cases.is_empty() {
            true => Case::value_variants(),
            false => &self.cases,
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    in_sandbox(run(Arguments::parse())).await
}

/// Returns false if a figure is outside its bound.
async fn run(arguments: Arguments) -> Result<bool> {
    let programs = &arguments.programs;
    let issuer = &Issuer::new()?;
    let connections = idle::connections()?;
    let mut report = Report::new(match arguments.parts.contains(&Part::Requests) {
        true => measure_requests(&arguments, issuer).await?,
        false => Vec::new(),
    });
    if arguments.parts.contains(&Part::Instructions) {
        let temporary = tempfile::tempdir()?;
        let profiles = path::absolute(arguments.profiles.as_deref().unwrap_or(temporary.path()))?;
        fs::create_dir_all(&profiles).with_context(|| profiles.display().to_string())?;
        for (case, bound) in instructions::BOUNDS {
            if arguments.cases().contains(&case) {
                let counts = profiles.join(label(case));
                let count = instructions::count(programs, issuer, case, &counts).await;
                report.add_instructions(case, count.with_context(|| label(case))?, bound);
            }
        }
    }
    if arguments.parts.contains(&Part::Idle) {
        let backend = Backend::start(programs, Content::Small).await?;
        for proxy in arguments
            .proxies()
            .filter(|proxy| matches!(proxy, Proxy::Weir | Proxy::Haproxy))
        {
            let server = start_proxy(programs, issuer, proxy, Case::Http1, backend.port).await?;
            report.add_idle(proxy, connections, idle::bytes_each(&server, connections)?);
        }
    }
    if arguments.parts.contains(&Part::Stalled) {
        for stall in [Stall::Head, Stall::Download, Stall::Upload] {
            for count in [stalled::MEAN_CONNECTIONS.min(connections), connections] {
                let service = stalled::listen()?;
                let port = service.local_addr()?.port();
                let gate = start_proxy(programs, issuer, Proxy::Weir, Case::Http1, port).await?;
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
async fn measure_requests(arguments: &Arguments, issuer: &Issuer) -> Result<Vec<Row>> {
    let programs = &arguments.programs;
    // The proxies take turns on one CPU. The backends and the load share another.
    let cpus = Cpus::new()?;
    cpus.pin(0)?;
    let mut backends = BTreeMap::new();
    for content in BTreeSet::from_iter(arguments.cases().iter().map(|case| case.content())) {
        backends.insert(content, Backend::start(programs, content).await?);
    }
    cpus.pin(1)?;
    let mut entrants = Vec::new();
    for &case in arguments.cases() {
        let backend = backends[&case.content()].port;
        for proxy in arguments
            .proxies()
            .filter(|proxy| proxy.takes_part_in(case))
        {
            let server = start_proxy(programs, issuer, proxy, case, backend).await?;
            let port = server.port;
            entrants.push((proxy, Load { case, port, issuer }, server, Vec::new()));
        }
    }
    cpus.pin(0)?;
    let name = |proxy: &Proxy, load: &Load<'_>| format!("{}, {}", label(load.case), label(proxy));
    for (proxy, load, ..) in &entrants {
        load.check().with_context(|| name(proxy, load))?;
    }
    for round in 0..=arguments.rounds {
        for (proxy, load, server, turns) in &mut entrants {
            let name = name(proxy, load);
            let turn = Turn::measure(load, server, arguments.seconds).context(name.clone())?;
            // The first round opens connections and fills caches.
            if round > 0 {
                eprintln!("{name}: {:.1} µs", turn.cpu_us_per_request);
                turns.push(turn);
            }
        }
    }
    entrants
        .iter()
        .map(|(proxy, load, server, turns)| {
            Row::conclude(*proxy, load, server, turns, arguments.seconds)
                .with_context(|| name(proxy, load))
        })
        .collect()
}
