//! The benchmarks that run gates and fleets on loopback. The first argument selects one, as in
//! `weir-loopback-bench views --short`.

#![forbid(unsafe_code)]

mod customers;
mod decisions;
mod experiments;
mod views;

use std::{env, process::ExitCode};

use anyhow::Result;
use clap::Parser;
use tokio::task::block_in_place;
use weir_bench_servers::in_sandbox;

// Each benchmark is a chore of its own, so its help and its errors do not mention the common program.
#[derive(Debug, Parser)]
#[command(multicall = true)]
enum Benchmark {
    #[command(name = "weir-customers-bench", visible_alias = "customers", version)]
    Customers(customers::Arguments),
    #[command(name = "weir-decisions-bench", visible_alias = "decisions", version)]
    Decisions(decisions::Arguments),
    #[command(
        name = "weir-experiments-bench",
        visible_alias = "experiments",
        version
    )]
    Experiments(experiments::Arguments),
    #[command(name = "weir-views-bench", visible_alias = "views", version)]
    Views(views::Arguments),
}

fn main() -> ExitCode {
    match Benchmark::parse_from(env::args_os().skip(1)) {
        Benchmark::Customers(arguments) => run_blocking(|| customers::run(&arguments)),
        Benchmark::Decisions(arguments) => run_on_one_thread(decisions::run(&arguments)),
        Benchmark::Experiments(arguments) => run_blocking(|| experiments::run(&arguments)),
        Benchmark::Views(arguments) => run_blocking(|| views::run(&arguments)),
    }
}

/// Runs a benchmark that blocks, beside a worker for its few asynchronous steps.
#[tokio::main(worker_threads = 1)]
async fn run_blocking(benchmark: impl FnOnce() -> Result<bool>) -> ExitCode {
    in_sandbox(async { block_in_place(benchmark) }).await
}

/// Runs all tasks of a benchmark on this thread, so that it can pin them to one CPU.
#[tokio::main(flavor = "current_thread")]
async fn run_on_one_thread(benchmark: impl Future<Output = Result<bool>>) -> ExitCode {
    in_sandbox(benchmark).await
}
