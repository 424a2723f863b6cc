//! `bench ratelimit`: measures the rate limit service beside its rivals, and behind real Envoys.
#![forbid(unsafe_code)]

mod client;
mod envoy;
mod programs;
mod quotas;
mod scenarios;
mod servers;
mod speed;
mod tls;

use std::{process::ExitCode, time::Duration};

use anyhow::Result;
use clap::{Parser, ValueEnum};

use crate::{programs::Programs, speed::Report};

/// Measure the rate limit service: speed beside its rivals, accuracy, failures, memory
///
/// All traffic stays on loopback. The exit status is 1 if a result is wrong.
///
/// Example: cargo xtask bench ratelimit --parts speed --json
#[derive(Clone, Debug, Parser)]
#[command(name = "weir-ratelimit-bench", version)]
struct Arguments {
    /// Parts to run
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "speed,envoy,quotas,memory"
    )]
    parts: Vec<Part>,
    /// Seconds of each measurement of speed
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=60))]
    seconds: u64,
    /// Print one JSON object on standard output
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    programs: Programs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Decisions for each CPU second and latency, beside the rivals: about a minute
    Speed,
    /// CPU time of a call whose counter another server owns, with TLS and in plain text: about a minute
    Tls,
    /// Three servers behind real Envoys: accuracy, killed owner, rolling restart; two minutes
    Envoy,
    /// Daily quotas behind real Envoys, while a server is killed or hangs and while all restart; a minute
    Quotas,
    /// Memory for a million keys, and the time in which they get new copies after a kill
    Memory,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match run(&Arguments::parse()).await {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Returns false if a result is wrong.
async fn run(arguments: &Arguments) -> Result<bool> {
    let (programs, mut report) = (&arguments.programs, Report::default());
    for part in &arguments.parts {
        match part {
            Part::Speed => {
                speed::run(
                    programs,
                    Duration::from_secs(arguments.seconds),
                    &mut report,
                )
                .await?
            }
            Part::Tls => report.checks.extend(tls::run(programs).await?),
            Part::Envoy => report
                .checks
                .extend(scenarios::behind_envoys(programs).await?),
            Part::Quotas => report.checks.extend(quotas::run(programs).await?),
            Part::Memory => report.checks.extend(scenarios::memory(programs).await?),
        }
    }
    if arguments.json {
        println!("{}", serde_json::to_string(&report)?);
    } else {
        print_tables(&report);
    }
    Ok(report.checks.iter().all(|check| check.passed))
}

fn print_tables(report: &Report) {
    if !report.rows.is_empty() {
        println!(
            "| server | keys | decisions/s | CPU, µs each | paced: CPU, µs each | paced: p99, ms |"
        );
        println!("| --- | ---: | ---: | ---: | ---: | ---: |");
        report.rows.iter().for_each(|row| println!("{row}"));
        println!();
    }
    println!("| figure | bar | measured |\n| --- | ---: | ---: |");
    report.checks.iter().for_each(|check| println!("{check}"));
    for rival in &report.missing {
        println!("\n{rival} is not installed, and was not measured.");
    }
}
