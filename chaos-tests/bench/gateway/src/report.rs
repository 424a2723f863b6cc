//! The figures of a run, and the bounds of those that do not depend on the machine's speed.

use std::{collections::BTreeMap, fmt};

use anyhow::Result;
use serde::Serialize;
use weir_bench_servers::{Check, Server, median};

use crate::{
    case::Case,
    load::Load,
    proxies::Proxy,
    stalled::{MEAN_CONNECTIONS, Memory, Stall},
    threads::Scaling,
};

const MIB: f64 = 1_048_576.0;

/// Number of further turns whose median is the p99.
const TIMED_TURNS: usize = 3;

#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Row {
    name: Proxy,
    case: Case,
    requests_per_s: f64,
    /// The time of all its threads, in user space and in the kernel.
    cpu_us_per_request: f64,
    p99_ms: f64,
    /// The peak of its resident memory.
    memory_mib: f64,
}

/// The figures of one proxy in one turn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Turn {
    requests_per_s: f64,
    pub(crate) cpu_us_per_request: f64,
}

impl Turn {
    pub(crate) fn measure(load: &Load<'_>, server: &Server, seconds: u32) -> Result<Self> {
        let before = server.process.cpu_time()?;
        let requests = load.count(seconds)?;
        let cpu = server.process.cpu_time()? - before;
        Ok(Self {
            requests_per_s: requests / f64::from(seconds),
            cpu_us_per_request: cpu.as_secs_f64() * 1e6 / requests,
        })
    }
}

impl Row {
    /// Takes the medians of `turns`, and measures the p99.
    pub(crate) fn conclude(
        name: Proxy,
        load: &Load<'_>,
        server: &Server,
        turns: &[Turn],
        seconds: u32,
    ) -> Result<Self> {
        let p99s_ms = (0..TIMED_TURNS).map(|_| load.p99_ms(seconds));
        Ok(Self {
            name,
            case: load.case,
            requests_per_s: median(turns.iter().map(|turn| turn.requests_per_s)),
            cpu_us_per_request: median(turns.iter().map(|turn| turn.cpu_us_per_request)),
            p99_ms: median(p99s_ms.collect::<Result<Vec<_>>>()?.into_iter()),
            memory_mib: server.process.peak_memory()? as f64 / MIB,
        })
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "| {} | {} | {:.0} | {:.1} | {:.1} | {:.0} |",
            label(self.case),
            label(self.name),
            self.requests_per_s,
            self.cpu_us_per_request,
            self.p99_ms,
            self.memory_mib
        )
    }
}

/// Returns the name of a proxy or a case, as in JSON.
pub(crate) fn label(value: impl Serialize) -> String {
    serde_json::json!(value)
        .as_str()
        .unwrap_or_default()
        .to_owned()
}

#[derive(Debug, Serialize)]
pub(crate) struct Report {
    rows: Vec<Row>,
    /// Weir's requests for each CPU second, divided by each rival's: the lowest of all cases.
    ratio: BTreeMap<Proxy, f64>,
    /// The instructions of a request in the gate, by case.
    instructions: BTreeMap<String, f64>,
    idle_bytes: BTreeMap<Proxy, f64>,
    threads: Vec<Scaling>,
    checks: Vec<Check>,
}

impl Report {
    pub(crate) fn new(rows: Vec<Row>) -> Self {
        let weir = |case| {
            rows.iter()
                .find(|row| (row.name, row.case) == (Proxy::Weir, case))
        };
        let rivals = rows.iter().filter(|row| row.name != Proxy::Weir);
        let (mut ratio, mut checks) = (BTreeMap::new(), Vec::new());
        for (rival, own) in rivals.filter_map(|rival| Some((rival, weir(rival.case)?))) {
            let speed = rival.cpu_us_per_request / own.cpu_us_per_request;
            let lowest = ratio.entry(rival.name).or_insert(speed);
            *lowest = speed.min(*lowest);
            let name = |figure| format!("{}: {figure} ÷ {}", label(rival.case), label(rival.name));
            checks.push(Check::new(name("requests for each CPU second"), speed, ..));
            if rival.name == Proxy::Envoy {
                let memory = own.memory_mib / rival.memory_mib;
                checks.push(Check::new(name("memory"), memory, ..));
            }
        }
        for (case, name) in [
            (Case::ManyRoutes, "5,000 routes"),
            (Case::ManyPatterns, "5,000 patterns"),
        ] {
            let Some((few, many)) = weir(Case::Http1).zip(weir(case)) else {
                continue;
            };
            let speed = few.cpu_us_per_request / many.cpu_us_per_request;
            checks.extend([
                Check::new(
                    format!("{name} ÷ 50, requests for each CPU second"),
                    speed,
                    ..,
                ),
                Check::new(
                    format!("{name}: memory, MB"),
                    many.memory_mib * MIB / 1e6,
                    ..,
                ),
            ]);
        }
        Self {
            rows,
            ratio,
            instructions: BTreeMap::new(),
            idle_bytes: BTreeMap::new(),
            threads: Vec::new(),
            checks,
        }
    }

    pub(crate) fn add_instructions(&mut self, case: Case, count: f64, bound: f64) {
        let name = format!("{}: instructions of a request", label(case));
        self.checks.push(Check::new(name, count.round(), ..=bound));
        self.instructions.insert(label(case), count.round());
    }

    /// Adds the memory of an idle connection. That of Weir comes first.
    pub(crate) fn add_idle(&mut self, proxy: Proxy, connections: u64, bytes: f64) {
        let name = format!(
            "{}: bytes for each of {connections} idle connections",
            label(proxy)
        );
        self.checks.push(Check::new(name, bytes.round(), ..));
        if let Some(own) = self.idle_bytes.get(&Proxy::Weir) {
            let name = format!("memory of an idle connection ÷ {}", label(proxy));
            self.checks.push(Check::new(name, own / bytes, ..));
        }
        self.idle_bytes.insert(proxy, bytes);
    }

    /// Adds the memory of a gate with stalled connections: the mean if they are few, and the whole if they are many.
    pub(crate) fn add_stalled(&mut self, stall: Stall, connections: u64, memory: &Memory) {
        let name = |figure| {
            format!(
                "{connections} stalled connections, {}: {figure}",
                label(stall)
            )
        };
        if connections > MEAN_CONNECTIONS {
            let megabytes = (memory.peak as f64 / 1e6).round();
            return self
                .checks
                .push(Check::new(name("peak of memory, MB"), megabytes, ..=512.0));
        }
        let (most, sockets) = if stall == Stall::Head {
            (48.0, 1)
        } else {
            (64.0, 2)
        };
        let each = (memory.peak - memory.before) as f64 / 1e3 / connections as f64;
        self.checks.extend([
            Check::new(name("kB for each"), each, ..=most),
            Check::new(
                name("open files of the gate"),
                memory.files as f64,
                (sockets * connections) as f64..,
            ),
        ]);
    }

    pub(crate) fn add_scaling(&mut self, scaling: Scaling) {
        let name = |figure| {
            format!(
                "keys for each thread, {}: {figure}",
                scaling.keys_per_thread
            )
        };
        self.checks.extend([
            Check::new(
                name("decisions/s of one thread"),
                scaling.decisions_per_s.round(),
                ..,
            ),
            Check::new(name("two threads ÷ one"), scaling.ratio, ..),
            Check::new(
                name("the same with two engines"),
                scaling.ratio_without_sharing,
                ..,
            ),
        ]);
        self.threads.push(scaling);
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.checks.iter().all(|check| check.passed)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.rows.is_empty() {
            writeln!(
                f,
                "| case | proxy | requests/s | CPU, µs each | p99, ms | memory, MiB |"
            )?;
            writeln!(f, "| --- | --- | ---: | ---: | ---: | ---: |")?;
        }
        self.rows.iter().try_for_each(|row| writeln!(f, "{row}"))?;
        writeln!(f, "\n| figure | bar | measured |\n| --- | ---: | ---: |")?;
        self.checks
            .iter()
            .try_for_each(|check| writeln!(f, "{check}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_is_the_lowest_of_all_cases_and_only_a_count_fails_the_run() {
        let row = |(name, case, cpu_us_per_request)| Row {
            name,
            case,
            requests_per_s: 1.0,
            cpu_us_per_request,
            p99_ms: 1.0,
            memory_mib: 1.0,
        };
        let rows = [
            (Proxy::Weir, Case::Http1, 10.0),
            (Proxy::Nginx, Case::Http1, 12.0),
            (Proxy::Weir, Case::Http2, 20.0),
            (Proxy::Nginx, Case::Http2, 15.0),
        ];
        let mut report = Report::new(rows.map(row).into());
        report.add_instructions(Case::Http1, 100.0, 100.0);
        assert!(report.has_passed());
        report.add_instructions(Case::Post, 101.0, 100.0);
        assert!(!report.has_passed());
        assert_eq!(Vec::from_iter(report.ratio), [(Proxy::Nginx, 0.75)]);
    }
}
