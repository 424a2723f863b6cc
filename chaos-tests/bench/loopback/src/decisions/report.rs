//! The results of a run, as JSON and as tables in Markdown.

use std::{collections::BTreeMap, fmt};

use serde::Serialize;
use weir_bench_servers::Checks;

use super::servers::Contender;

#[derive(Debug, Default, Serialize)]
pub(super) struct Report {
    pub(super) rows: Vec<CpuRow>,
    /// One gate's decisions for each CPU second, divided by each rival's: the lowest of all pipelines.
    pub(super) ratio: BTreeMap<Contender, f64>,
    pub(super) latency: Vec<LatencyRow>,
    pub(super) memory: Vec<MemoryRow>,
    pub(super) kills: Vec<KillsRow>,
    #[serde(flatten)]
    pub(super) checks: Checks,
}

impl Report {
    /// Begins a report. That of the short form has only guarantees among its checks.
    pub(super) fn new(is_full: bool) -> Self {
        Self {
            checks: Checks::new(is_full),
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
pub(super) struct CpuRow {
    pub(super) name: Contender,
    pub(super) keys: usize,
    pub(super) pipeline: u16,
    pub(super) decisions_per_s: f64,
    pub(super) cpu_us_per_decision: f64,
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
pub(super) struct LatencyRow {
    pub(super) name: Contender,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    pub(super) worst_p99_ms: f64,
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
pub(super) struct MemoryRow {
    pub(super) name: Contender,
    pub(super) keys: usize,
    pub(super) peak_mb: f64,
}

impl fmt::Display for MemoryRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "| {} | {} | {:.0} |", self.name, self.keys, self.peak_mb)
    }
}

#[derive(Debug, Serialize)]
pub(super) struct KillsRow {
    pub(super) name: &'static str,
    pub(super) quota: u32,
    pub(super) kills: u32,
    pub(super) admitted: u32,
    /// Calls that found no server, lost their connection, or were refused as unavailable.
    pub(super) undecided: u32,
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
