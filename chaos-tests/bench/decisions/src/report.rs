//! The results of a run, as JSON and as tables in Markdown.

use std::{collections::BTreeMap, fmt};

use serde::Serialize;
use weir_bench_servers::Checks;

use crate::servers::Contender;

#[derive(Debug, Default, Serialize)]
pub(crate) struct Report {
    pub(crate) rows: Vec<CpuRow>,
    /// One gate's decisions for each CPU second, divided by each rival's: the lowest of all pipelines.
    pub(crate) ratio: BTreeMap<Contender, f64>,
    pub(crate) latency: Vec<LatencyRow>,
    pub(crate) memory: Vec<MemoryRow>,
    pub(crate) kills: Vec<KillsRow>,
    #[serde(flatten)]
    pub(crate) checks: Checks,
}

impl Report {
    /// Begins a report. Without bars, it checks only guarantees.
    pub(crate) fn new(has_bars: bool) -> Self {
        Self {
            checks: Checks::new(has_bars),
            ..Self::default()
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        table(
            f,
            "server | pipeline | decisions/s | CPU, µs each",
            &self.rows,
        )?;
        table(
            f,
            "server | p50, ms | p99, ms | p99 of the worst turn, ms",
            &self.latency,
        )?;
        table(f, "server | keys | peak memory, MB", &self.memory)?;
        table(
            f,
            "server | quota | kills | admitted | calls without a verdict",
            &self.kills,
        )?;
        self.checks.fmt(f)
    }
}

fn table(f: &mut fmt::Formatter<'_>, head: &str, rows: &[impl fmt::Display]) -> fmt::Result {
    if rows.is_empty() {
        return Ok(());
    }
    let numbers = " ---: |".repeat(head.matches('|').count());
    writeln!(f, "\n| {head} |\n| --- |{numbers}")?;
    rows.iter().try_for_each(|row| writeln!(f, "{row}"))
}

#[derive(Debug, Serialize)]
pub(crate) struct CpuRow {
    pub(crate) name: Contender,
    pub(crate) keys: usize,
    pub(crate) pipeline: u16,
    pub(crate) decisions_per_s: f64,
    pub(crate) cpu_us_per_decision: f64,
}

impl fmt::Display for CpuRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "| {} | {} | {:.0} | {:.2} |",
            self.name, self.pipeline, self.decisions_per_s, self.cpu_us_per_decision
        )
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct LatencyRow {
    pub(crate) name: Contender,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) worst_p99_ms: f64,
}

impl fmt::Display for LatencyRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "| {} | {:.2} | {:.2} | {:.2} |",
            self.name, self.p50_ms, self.p99_ms, self.worst_p99_ms
        )
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct MemoryRow {
    pub(crate) name: Contender,
    pub(crate) keys: usize,
    pub(crate) peak_mb: f64,
}

impl fmt::Display for MemoryRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "| {} | {} | {:.0} |", self.name, self.keys, self.peak_mb)
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct KillsRow {
    pub(crate) name: &'static str,
    pub(crate) quota: u32,
    pub(crate) kills: u32,
    pub(crate) admitted: u32,
    /// Calls that found no server, lost their connection, or were refused as unavailable.
    pub(crate) undecided: u32,
}

impl fmt::Display for KillsRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "| {} | {} | {} | {} | {} |",
            self.name, self.quota, self.kills, self.admitted, self.undecided
        )
    }
}
