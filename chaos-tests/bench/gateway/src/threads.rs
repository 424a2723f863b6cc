//! The decisions of one engine on one thread and on two, without any network.

use std::{
    num::NonZeroU64,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use serde::Serialize;
use tokio::task::spawn_blocking;
use weir_bench_servers::{Cpus, median};
use weir_counting::{Charge, Counting, Limit, Mode, Settings, Verdict};

/// The length of a turn, which contains two ticks of the engine.
const TURN: Duration = Duration::from_millis(200);
/// Number of decisions between two readings of the clock.
const BATCH: usize = 1_000;

/// Medians for one number of keys.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Scaling {
    pub(crate) keys_per_thread: usize,
    pub(crate) decisions_per_s: f64,
    /// The decisions of two threads, divided by those of one.
    pub(crate) ratio: f64,
    /// The same with an engine for each thread: the most that the machine allows.
    pub(crate) ratio_without_sharing: f64,
}

pub(crate) async fn measure(keys_per_thread: usize, turns: u32) -> Result<Scaling> {
    let shared = Counting::start(Settings::default()).await?;
    let other = Counting::start(Settings::default()).await?;
    let turn = move |_| {
        // The CPUs of a virtual machine differ in speed, so the single thread runs on each.
        let first = decide(&shared, 0, keys_per_thread)?;
        let two = rate(&[&shared, &shared], keys_per_thread)?;
        let apart = rate(&[&shared, &other], keys_per_thread)?;
        let one = first.midpoint(decide(&shared, 1, keys_per_thread)?);
        Ok([one, two / one, apart / one])
    };
    let turns = spawn_blocking(move || (0..turns).map(turn).collect::<Result<Vec<_>>>()).await??;
    let [decisions_per_s, ratio, ratio_without_sharing] =
        [0, 1, 2].map(|column| median(turns.iter().map(|turn| turn[column])));
    Ok(Scaling {
        keys_per_thread,
        decisions_per_s,
        ratio,
        ratio_without_sharing,
    })
}

/// Returns the decisions a second of all threads together. Each has its own CPU and its own keys.
fn rate(engines: &[&Counting], keys: usize) -> Result<f64> {
    thread::scope(|scope| {
        let threads = engines
            .iter()
            .enumerate()
            .map(|(cpu, engine)| scope.spawn(move || decide(engine, cpu, keys)));
        Vec::from_iter(threads)
            .into_iter()
            .map(|thread| thread.join().ok().context("a thread has panicked")?)
            .sum()
    })
}

/// Hashes a client's name to its key and charges that, as a request does.
fn decide(engine: &Counting, cpu: usize, keys: usize) -> Result<f64> {
    const LIMIT: Limit = Limit::Quota {
        boundaries: None,
        seconds: NonZeroU64::new(3_600).unwrap(),
        quota: u32::MAX,
    };
    let cpus = Cpus::new()?;
    cpus.pin(cpu)?;
    let clients = Vec::from_iter((0..keys).map(|number| format!("client-{cpu}-{number}")));
    let mut clients = clients.iter().cycle();
    let (begun, mut decisions) = (Instant::now(), 0);
    while begun.elapsed() < TURN {
        for client in clients.by_ref().take(BATCH) {
            let charge = Charge::new(engine.key("each", [client.as_str()]), LIMIT, 1);
            let outcome = engine
                .charge(&[charge], Mode::CountAll)
                .now_or_never()
                .context("a charge waits")?[0];
            ensure!(
                outcome.verdict == Verdict::Within && outcome.has_owner(),
                "{outcome:?}"
            );
        }
        decisions += BATCH;
    }
    Ok(decisions as f64 / begun.elapsed().as_secs_f64())
}
