//! CPU time and latency of decisions. The servers run on one CPU, and the load on another.

use std::time::{Duration, Instant};

use anyhow::Result;
use clap::ValueEnum as _;
use weir_bench_servers::median;

use super::{
    Arguments,
    load::Load,
    report::{CpuRow, LatencyRow, Report},
    servers::Contender::{
        self, Redis7Incr, Redis7Script, RedisIncr, RedisIncrex, RedisScript, ThrottlecrabServer,
        Weir, WeirClThrottle, WeirFleet, WeirFleetStrict,
    },
};

const PACED_PER_S: u32 = 5_000;
/// Load before each turn. Gates copy and store counts up to a second later, so a turn does as much of that work
/// for earlier calls as it leaves undone.
const LEAD_IN: Duration = Duration::from_secs(1);
/// The pairs whose decisions for each CPU second are compared.
const PAIRS: [(Contender, Contender); 13] = [
    (Weir, Redis7Incr),
    (Weir, Redis7Script),
    (Weir, RedisIncr),
    (Weir, RedisIncrex),
    (Weir, RedisScript),
    (Weir, ThrottlecrabServer),
    (WeirClThrottle, RedisIncrex),
    (WeirClThrottle, RedisScript),
    (WeirClThrottle, ThrottlecrabServer),
    (WeirFleet, Redis7Script),
    (WeirFleet, RedisScript),
    (WeirFleetStrict, Redis7Script),
    (WeirFleetStrict, RedisScript),
];

/// The sums of a contender's turns. A median would hide rare work, such as rewriting a file of counters.
#[derive(Clone, Default)]
struct Turns {
    decisions: usize,
    elapsed: Duration,
    cpu_time: Duration,
}

impl Turns {
    async fn add(&mut self, load: &Load, pipeline: usize, time: Duration) -> Result<()> {
        load.flood(pipeline, LEAD_IN.min(time)).await?;
        let before = load.servers.cpu_time()?;
        let begun = Instant::now();
        let decisions = load.flood(pipeline, time).await?;
        let cpu_time = load.servers.cpu_time()?.saturating_sub(before);
        self.elapsed += begun.elapsed();
        self.decisions += decisions;
        self.cpu_time += cpu_time;
        let each_us = cpu_time.as_secs_f64() * 1e6 / decisions as f64;
        eprintln!("{}, pipeline {pipeline}: {each_us:.2} µs", load.contender);
        Ok(())
    }
}

fn keys(arguments: &Arguments) -> usize {
    arguments.size(100_000, 400)
}

/// Measures the CPU time. The contenders take turns, so that the machine's changes of speed affect all alike.
pub(super) async fn cpu(arguments: &Arguments, report: &mut Report) -> Result<()> {
    let keys = keys(arguments);
    let mut loads = Vec::new();
    for contender in arguments.contenders(Contender::value_variants()) {
        loads.push(Load::start(contender, &arguments.programs, keys).await?);
    }
    for &pipeline in &arguments.pipelines {
        let mut sums = vec![Turns::default(); loads.len()];
        for _ in 0..arguments.rounds {
            for (load, turns) in loads.iter().zip(&mut sums) {
                turns.add(load, pipeline.into(), arguments.turn()).await?;
            }
        }
        report
            .rows
            .extend(loads.iter().zip(sums).map(|(load, turns)| CpuRow {
                name: load.contender,
                keys,
                pipeline,
                decisions_per_s: turns.decisions as f64 / turns.elapsed.as_secs_f64(),
                cpu_us_per_decision: turns.cpu_time.as_secs_f64() * 1e6 / turns.decisions as f64,
            }));
    }
    for load in loads {
        load.audit(report).await?;
    }
    compare(report);
    Ok(())
}

/// Adds the lowest ratio of all pipelines for each pair that was measured.
fn compare(report: &mut Report) {
    for (weir, rival) in PAIRS {
        let rows = |name| report.rows.iter().filter(move |row| row.name == name);
        let ratios = rows(rival)
            .zip(rows(weir))
            .map(|(rival, weir)| rival.cpu_us_per_decision / weir.cpu_us_per_decision);
        let Some(ratio) = ratios.reduce(f64::min) else {
            continue;
        };
        if weir == Weir {
            report.ratio.insert(rival, ratio);
        }
        report.checks.show(
            &format!("decisions for each CPU second, {weir} ÷ {rival}"),
            ratio,
        );
    }
}

/// Measures the latency of each contender while no other runs.
pub(super) async fn latency(arguments: &Arguments, report: &mut Report) -> Result<()> {
    let count = (arguments.turn() * PACED_PER_S).as_secs() as usize;
    for name in arguments.contenders(&[Weir, WeirFleet, WeirFleetStrict, RedisIncrex]) {
        let load = Load::start(name, &arguments.programs, keys(arguments)).await?;
        // The work that the new keys have left ends during this turn.
        load.pace(count, PACED_PER_S).await?;
        let mut turns = Vec::new();
        for _ in 0..arguments.rounds {
            turns.push(load.pace(count, PACED_PER_S).await?);
        }
        let percentiles_ms = |percent: usize| {
            turns
                .iter()
                .map(move |times| times[count * percent / 100].as_secs_f64() * 1e3)
        };
        let row = LatencyRow {
            name,
            p50_ms: median(percentiles_ms(50)),
            p99_ms: median(percentiles_ms(99)),
            worst_p99_ms: percentiles_ms(99).fold(0.0, f64::max),
        };
        eprintln!("{row}");
        report.latency.push(row);
        load.audit(report).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_is_the_lowest_of_all_pipelines() {
        let row = |(name, pipeline, cpu_us_per_decision)| CpuRow {
            name,
            keys: 1,
            pipeline,
            decisions_per_s: 1.0,
            cpu_us_per_decision,
        };
        let rows = [
            (Weir, 1, 5.0),
            (RedisScript, 1, 20.0),
            (Weir, 16, 4.0),
            (RedisScript, 16, 6.0),
        ];
        let mut report = Report::new(true);
        report.rows.extend(rows.map(row));
        compare(&mut report);
        assert_eq!(
            serde_json::json!(report.ratio),
            serde_json::json!({"redis-script": 1.5})
        );
        assert!(report.checks.has_passed());
    }
}
