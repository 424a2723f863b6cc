//! Decisions for each CPU second, and latency. All servers run on one CPU, and the load on another.

use std::{
    cell::Cell,
    collections::BTreeMap,
    fmt,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use futures::{TryStreamExt as _, future::try_join_all, stream::FuturesUnordered};
use serde::Serialize;
use tokio::time::timeout;
use weir_bench_servers::{Check, Cpus, LAST_ANSWERS, paced};

use crate::{
    client::Connection,
    programs::Programs,
    servers::{Servers, WIDE, message},
};

const KEYS: [usize; 2] = [1, 100_000];
/// The full load: as `h2load -c 8 -m 32`.
const CONNECTIONS: usize = 8;
const CALLS_PER_CONNECTION: usize = 32;
/// The paced load, on one connection.
pub(crate) const PACED_PER_S: u32 = 5_000;
/// The servers take turns this often, and each figure is the median.
const ROUNDS: usize = 5;
/// A prime by which calls step through the keys, so that neighbours in time are not in memory.
pub(crate) const KEY_STEP: usize = 7_919;

const WEIR: &str = "weir";
/// Three linked servers, of which one receives all calls: two of three keys need a hop.
const WEIR_LINKED: &str = "weir-3-servers";
const THROTTLECRAB: &str = "throttlecrab-server";
const LIMITADOR: &str = "limitador-server";

#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Row {
    name: &'static str,
    keys: usize,
    decisions_per_s: f64,
    cpu_us_per_decision: f64,
    paced_cpu_us_per_decision: f64,
    /// Of the paced load. Under the full load a call mostly waits for the 255 others.
    p99_ms: f64,
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "| {} | {} | {:.0} | {:.1} ",
            self.name, self.keys, self.decisions_per_s, self.cpu_us_per_decision
        )?;
        write!(
            f,
            "| {:.1} | {:.2} |",
            self.paced_cpu_us_per_decision, self.p99_ms
        )
    }
}

/// All results of a run.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Report {
    pub(crate) rows: Vec<Row>,
    /// Weir's decisions for each CPU second, divided by each rival's: the lowest of all numbers of keys.
    pub(crate) ratio: BTreeMap<&'static str, f64>,
    /// Rivals that are not installed.
    pub(crate) missing: Vec<&'static str>,
    pub(crate) checks: Vec<Check>,
}

/// Adds the rows, the ratios and the worst figures to the report.
pub(crate) async fn run(programs: &Programs, time: Duration, report: &mut Report) -> Result<()> {
    let cpus = Cpus::new()?;
    for keys in KEYS {
        cpus.pin(1)?;
        let mut all = vec![
            (WEIR, Servers::weir(&programs.ratelimit, 1, &[WIDE]).await?),
            (
                WEIR_LINKED,
                Servers::weir(&programs.ratelimit, 3, &[WIDE]).await?,
            ),
        ];
        if let Some(program) = &programs.throttlecrab {
            all.push((THROTTLECRAB, Servers::throttlecrab(program).await?));
        }
        if let Some(program) = &programs.limitador {
            all.push((LIMITADOR, Servers::limitador(program).await?));
        }
        cpus.pin(0)?;
        let mut rounds = vec![Vec::new(); all.len()];
        for (_, servers) in &all {
            // Every key has a counter before the measurement.
            flood(servers, keys, |calls| {
                calls < keys.max(PACED_PER_S as usize)
            })
            .await?;
        }
        for _ in 0..ROUNDS {
            for ((name, servers), rows) in all.iter().zip(&mut rounds) {
                let row = measure(name, servers, keys, time).await.context(*name)?;
                eprintln!("{row}");
                rows.push(row);
            }
        }
        report.rows.extend(rounds.iter().map(|rows| median(rows)));
    }
    summarize(report);
    if let Some(former) = &programs.former {
        for keys in KEYS {
            let ratio = cpu_ratio([&programs.ratelimit, former], keys, &cpus).await?;
            let name = format!("CPU time of three servers ÷ the other commit's; keys: {keys}");
            report.checks.push(Check::figure(name, ratio));
        }
    }
    Ok(())
}

/// Returns the CPU time of three servers of one program, divided by that of another, for the same calls. They take
/// many short turns, so that the machine's changes of speed affect both alike.
async fn cpu_ratio(programs: [&Path; 2], keys: usize, cpus: &Cpus) -> Result<f64> {
    const TURNS: usize = 100;
    const CALLS_PER_TURN: usize = 10_000;
    cpus.pin(1)?;
    let both = [
        Servers::weir(programs[0], 3, &[WIDE]).await?,
        Servers::weir(programs[1], 3, &[WIDE]).await?,
    ];
    cpus.pin(0)?;
    for servers in &both {
        flood(servers, keys, |calls| calls < keys).await?;
    }
    let before = [both[0].cpu_time()?, both[1].cpu_time()?];
    for first in (0..TURNS).map(|turn| turn * CALLS_PER_TURN) {
        for servers in &both {
            flood_from(first, servers, keys, |calls| calls < CALLS_PER_TURN).await?;
        }
    }
    let spent = |index: usize| anyhow::Ok(both[index].cpu_time()?.saturating_sub(before[index]));
    Ok(spent(0)?.div_duration_f64(spent(1)?))
}

/// Keeps the full load on the first server while `goes_on` holds for the number of calls so far.
/// Returns that number.
pub(crate) async fn flood(
    servers: &Servers,
    keys: usize,
    goes_on: impl Fn(usize) -> bool,
) -> Result<usize> {
    flood_from(0, servers, keys, goes_on).await
}

/// Floods with the keys that follow those of `first` earlier calls.
pub(crate) async fn flood_from(
    first: usize,
    servers: &Servers,
    keys: usize,
    goes_on: impl Fn(usize) -> bool,
) -> Result<usize> {
    let open = |_| Connection::open(servers.grpc_ports[0], servers.method);
    let connections = try_join_all((0..CONNECTIONS).map(open)).await?;
    let calls = Cell::new(0);
    let caller = async |connection: &Connection| {
        while goes_on(calls.get()) {
            let key = (first + calls.replace(calls.get() + 1)) * KEY_STEP % keys;
            connection.call(&message(servers.method, key)).await?;
        }
        anyhow::Ok(())
    };
    let callers = connections
        .iter()
        .cycle()
        .take(CONNECTIONS * CALLS_PER_CONNECTION);
    let mut callers: FuturesUnordered<_> = callers.map(caller).collect();
    while !callers.is_empty() {
        let before = calls.get();
        match timeout(LAST_ANSWERS, callers.try_next()).await {
            Ok(ended) => drop(ended?),
            Err(_) => anyhow::ensure!(calls.get() > before, "the server does not answer"),
        }
    }
    Ok(calls.get())
}

async fn measure(
    name: &'static str,
    servers: &Servers,
    keys: usize,
    time: Duration,
) -> Result<Row> {
    let cpu_us = || anyhow::Ok(servers.cpu_time()?.as_secs_f64() * 1e6);
    let (begun, before_us) = (Instant::now(), cpu_us()?);
    let calls = flood(servers, keys, |_| begun.elapsed() < time).await? as f64;
    let (elapsed, between_us) = (begun.elapsed(), cpu_us()?);

    let connection = Connection::open(servers.grpc_ports[0], servers.method).await?;
    let call = async |number| {
        connection
            .call(&message(servers.method, number * KEY_STEP % keys))
            .await
    };
    let count = time.as_secs() as usize * PACED_PER_S as usize;
    let mut times = paced(count, PACED_PER_S, call).await?;
    times.sort_unstable();
    Ok(Row {
        name,
        keys,
        decisions_per_s: calls / elapsed.as_secs_f64(),
        cpu_us_per_decision: (between_us - before_us) / calls,
        paced_cpu_us_per_decision: (cpu_us()? - between_us) / count as f64,
        p99_ms: times[count * 99 / 100].1.as_secs_f64() * 1e3,
    })
}

fn median(rows: &[Row]) -> Row {
    let of = |figure: fn(&Row) -> f64| weir_bench_servers::median(rows.iter().map(figure));
    Row {
        decisions_per_s: of(|row| row.decisions_per_s),
        cpu_us_per_decision: of(|row| row.cpu_us_per_decision),
        paced_cpu_us_per_decision: of(|row| row.paced_cpu_us_per_decision),
        p99_ms: of(|row| row.p99_ms),
        ..rows[0]
    }
}

/// Adds the worst figures of all numbers of keys.
fn summarize(report: &mut Report) {
    let rows = |name| report.rows.iter().filter(move |row| row.name == name);
    let per_cpu_second = rows(WEIR)
        .chain(rows(WEIR_LINKED))
        .map(|row| 1e6 / row.cpu_us_per_decision);
    let p99_ms = rows(WEIR_LINKED).map(|row| row.p99_ms).fold(0.0, f64::max);
    report.checks.extend([
        Check::figure(
            "decisions for each CPU second",
            per_cpu_second.fold(f64::MAX, f64::min).floor(),
        ),
        Check::figure("p99 with one hop, ms", p99_ms),
    ]);
    for rival in [THROTTLECRAB, LIMITADOR] {
        let ratios = rows(rival).zip(rows(WEIR));
        let ratios =
            ratios.map(|(rival, weir)| rival.cpu_us_per_decision / weir.cpu_us_per_decision);
        match ratios.reduce(f64::min) {
            Some(ratio) => {
                report.ratio.insert(rival, ratio);
                report
                    .checks
                    .push(Check::figure(format!("ratio to {rival}"), ratio));
            }
            None => report.missing.push(rival),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_is_the_lowest_of_all_numbers_of_keys() {
        let row = |(name, keys, cpu_us_per_decision)| Row {
            name,
            keys,
            decisions_per_s: 1.0,
            cpu_us_per_decision,
            paced_cpu_us_per_decision: 1.0,
            p99_ms: 1.0,
        };
        let rows = [
            (WEIR, 1, 5.0),
            (THROTTLECRAB, 1, 20.0),
            (WEIR, 9, 16.0),
            (THROTTLECRAB, 9, 20.0),
        ];
        let mut report = Report {
            rows: rows.map(row).into(),
            ..Report::default()
        };
        summarize(&mut report);
        assert_eq!(Vec::from_iter(report.ratio), [(THROTTLECRAB, 1.25)]);
        assert_eq!(report.missing, [LIMITADOR]);
        let passed: Vec<_> = report.checks.iter().map(|check| check.passed).collect();
        assert_eq!(passed, [true; 3]);
    }
}
