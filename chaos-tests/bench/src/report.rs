//! Report of a benchmark.

use std::{collections::BTreeMap, fmt, path::Path};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use weir_chaos::{environment::Environment, progress};

use crate::{
    accuracy::{self, AccuracyRow},
    edge::EdgeCosts,
    features::{self, FeatureRow},
    goodput::{self, GoodputRow},
    laboratory::Laboratory,
    plan,
    row::{Method, Ratios, Row, ratios},
    variant::Weir,
};

/// Name of the variant with Weir's whole path.
const WEIR: &str = "weir";
/// Compared variants: key in the report, name, and a method that suits both.
const OTHERS: [(&str, &str, Method); 5] = [
    ("ratio_to_drop", "bare-drop", Method::BpfStats),
    ("ratio_to_header_read", "touching-drop", Method::BpfStats),
    ("ratio_to_lru", "xdp-lru", Method::BpfStats),
    ("ratio_to_nft", "nft", Method::Softirq),
    ("ratio_to_hashlimit", "hashlimit", Method::Softirq),
];
/// Compared variants that limit packets.
const LIMITERS: [&str; 3] = ["xdp-lru", "nft", "hashlimit"];
/// Prefix of the keys of ratios that use [`Row::above_empty_ns`].
const ABOVE_EMPTY: &str = "above_empty_";

/// Prefix of the keys of such ratios for Weir with one keyed limit, as the other limiters have.
const ONE_LIMIT: &str = "one_limit_";

/// Results of a benchmark.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Report {
    /// Rows for IPv4 with warm caches.
    pub rows: Vec<Row>,
    /// Ratios with the keys `ratio_to_…`, by number of sources: packets that Weir handles in the CPU time in
    /// which the other variant handles one.
    #[serde(flatten)]
    pub ratios: BTreeMap<String, Ratios>,
    /// Rows with emptied caches, and rows for IPv6.
    pub further_rows: Vec<Row>,
    pub features: Vec<FeatureRow>,
    #[serde(default)]
    pub edge: EdgeCosts,
    /// Accuracy with one source that is too fast, on one CPU and on two.
    pub accuracy: Vec<AccuracyRow>,
    /// Latency of a well-behaved client under attack.
    pub goodput: Vec<GoodputRow>,
    pub environment: Environment,
}

/// Factor for the length of windows in which few packets pass a limiter or few requests are sent.
const LONG_WINDOW: u32 = 8;

impl Report {
    /// Runs the benchmark. The short form measures the figures with bars, and one example of each other kind.
    pub(crate) fn measure(laboratory: &Laboratory, weir_node: &Path, quick: bool) -> Result<Self> {
        let (groups, levels) = match quick {
            true => (plan::quick(weir_node), goodput::FEW_LEVELS.as_slice()),
            false => (plan::full(weir_node), goodput::LEVELS.as_slice()),
        };
        let mut rows = Vec::new();
        for group in &groups {
            rows.extend(laboratory.measure(group)?);
        }
        let features = progress::step("each feature by itself", || {
            features::measure(laboratory, weir_node)
        })?;
        let window = laboratory.window * LONG_WINDOW;
        let accuracy = progress::step("one source on two CPUs", || {
            accuracy::measure(laboratory, &plan::exactness(weir_node), window)
        })?;
        let goodput = progress::step("a good client under attack", || {
            goodput::measure(laboratory, &plan::latency(weir_node), levels, window)
        })?;
        let mut report = Self::new(rows, features, accuracy, goodput);
        report.edge = EdgeCosts::measure(laboratory)?;
        report.ratios.extend(report.edge.ratios());
        Ok(report)
    }

    /// Sorts rows into their tables and adds ratios.
    pub(crate) fn new(
        rows: Vec<Row>,
        features: Vec<FeatureRow>,
        accuracy: Vec<AccuracyRow>,
        goodput: Vec<GoodputRow>,
    ) -> Self {
        let main = |row: &Row| row.conditions.family == 4 && !row.conditions.cold;
        let (rows, further_rows): (Vec<_>, _) = rows.into_iter().partition(main);
        let mut by_key = BTreeMap::new();
        for (key, other, method) in OTHERS {
            let whole = ratios(&rows, method, WEIR, other, |row| row.ns_per_packet);
            by_key.insert(key.to_owned(), whole);
            // Programs without a limit cost almost nothing above an empty program, so the ratio would be
            // noise.
            if LIMITERS.contains(&other) {
                let limit = ratios(&rows, method, WEIR, other, |row| row.above_empty_ns);
                by_key.insert(format!("{ABOVE_EMPTY}{key}"), limit);
                let keyed = ratios(&rows, method, Weir::KEYED.name, other, |row| {
                    row.above_empty_ns
                });
                by_key.insert(format!("{ONE_LIMIT}{key}"), keyed);
            }
        }
        Self {
            rows,
            ratios: by_key,
            further_rows,
            features,
            edge: EdgeCosts::default(),
            accuracy,
            goodput,
            environment: Environment::here(),
        }
    }

    /// Returns Markdown with the instructions that a packet executes, by feature.
    pub(crate) fn instructions(&self) -> impl fmt::Display {
        fmt::from_fn(move |text| {
            writeln!(text, "| program | BPF instructions |\n| --- | ---: |")?;
            for row in &self.features {
                if let Some(count) = row.instructions {
                    writeln!(text, "| {} | {count:.0} |", row.feature)?;
                }
            }
            write!(text, "\n{}", self.edge.counts())
        })
    }

    /// Returns Markdown with all figures that depend on the machine.
    pub(crate) fn times(&self) -> impl fmt::Display {
        fmt::from_fn(move |text| self.write_times(text))
    }

    fn write_times(&self, text: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows: Vec<&Row> = self.rows.iter().chain(&self.further_rows).collect();
        writeln!(text, "## CPU time for each dropped packet\n")?;
        writeln!(text, "Nanoseconds, by method and number of sources.\n")?;
        // The table of features has the figures of test runs.
        for method in [Method::BpfStats, Method::Softirq] {
            write_rows(text, &rows, method)?;
        }
        writeln!(text, "## Weir against the others\n")?;
        writeln!(
            text,
            "A ratio is the number of packets that Weir handles in the CPU time in which the \
             other handles one, so Weir is faster above 1.\n"
        )?;
        write_ratios(text, &self.ratios)?;
        write!(text, "\n## The edge policy\n\n{}", self.edge.times())?;
        if !self.features.is_empty() {
            writeln!(text, "\n## Each feature by itself\n")?;
            writeln!(text, "One source, by the method `test-run`.\n")?;
            write_features(text, &self.features)?;
        }
        if !self.accuracy.is_empty() {
            writeln!(text, "\n## One source that is too fast\n")?;
            write_accuracy(text, &self.accuracy)?;
        }
        if !self.goodput.is_empty() {
            writeln!(text, "\n## A good client's latency under attack\n")?;
            write_goodput(text, &self.goodput)?;
        }
        writeln!(text, "\n## Machine\n\n{}", self.environment)
    }
}

impl fmt::Display for Report {
    /// Writes Markdown.
    fn fmt(&self, text: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_times(text)?;
        write!(text, "\n## Instructions\n\n{}", self.instructions())
    }
}

/// Writes the rows of a method, with a line for each variant and a column for each kind of packets.
fn write_rows(text: &mut fmt::Formatter<'_>, rows: &[&Row], method: Method) -> fmt::Result {
    let rows = rows.iter().filter(|row| row.conditions.method == method);
    let columns = distinct(rows.clone().map(|row| row.conditions));
    write!(text, "| {} |", method.name())?;
    for column in &columns {
        let family = if column.family == 6 { ", IPv6" } else { "" };
        let cold = if column.cold { ", cold" } else { "" };
        write!(text, " {}{family}{cold} |", column.keys)?;
    }
    writeln!(text, "\n| --- |{}", " ---: |".repeat(columns.len()))?;
    for variant in distinct(rows.clone().map(|row| &row.variant)) {
        write!(text, "| {variant} |")?;
        for column in &columns {
            let mut rows = rows.clone();
            match rows.find(|row| row.variant == *variant && row.conditions == *column) {
                Some(row) => write!(text, " {:.0} |", row.ns_per_packet)?,
                None => write!(text, " |")?,
            }
        }
        writeln!(text)?;
    }
    writeln!(text)
}

/// Returns each value once, in the order of its first occurrence.
fn distinct<T: PartialEq>(values: impl Iterator<Item = T>) -> Vec<T> {
    let mut found = Vec::new();
    for value in values {
        if !found.contains(&value) {
            found.push(value);
        }
    }
    found
}

fn write_ratios(text: &mut fmt::Formatter<'_>, ratios: &BTreeMap<String, Ratios>) -> fmt::Result {
    // The ratios of the edge policy have a table of their own.
    let ratios = ratios.iter().filter(|(name, _)| !name.starts_with("edge_"));
    let mut keys: Vec<&String> = ratios
        .clone()
        .flat_map(|(_, ratios)| ratios.keys())
        .collect();
    keys.sort_by_key(|key| key.parse::<u32>().unwrap_or(u32::MAX));
    keys.dedup();
    write!(text, "| packets to one of |")?;
    for key in &keys {
        write!(text, " {key} sources |")?;
    }
    writeln!(text, "\n| --- |{}", " ---: |".repeat(keys.len()))?;
    for (name, by_keys) in ratios {
        write!(text, "| {name} |")?;
        for key in &keys {
            match by_keys.get(*key) {
                Some(ratio) => write!(text, " {ratio:.2} |")?,
                None => write!(text, " |")?,
            }
        }
        writeln!(text)?;
    }
    Ok(())
}

fn write_features(text: &mut fmt::Formatter<'_>, rows: &[FeatureRow]) -> fmt::Result {
    writeln!(
        text,
        "| program | verdict | ns a packet | above the empty one |"
    )?;
    writeln!(text, "| --- | --- | ---: | ---: |")?;
    for row in rows {
        writeln!(
            text,
            "| {} | {} | {:.0} | {:.0} |",
            row.feature,
            row.verdict.name(),
            row.ns_per_packet,
            row.above_empty_ns,
        )?;
    }
    Ok(())
}

fn write_accuracy(text: &mut fmt::Formatter<'_>, rows: &[AccuracyRow]) -> fmt::Result {
    writeln!(
        text,
        "| variant | CPUs | offered Mpps | admitted ÷ allowed |"
    )?;
    writeln!(text, "| --- | ---: | ---: | ---: |")?;
    for row in rows {
        writeln!(
            text,
            "| {} | {} | {:.2} | {:.4} |",
            row.variant, row.cpus, row.offered_mpps, row.admitted_over_allowed
        )?;
    }
    Ok(())
}

fn whole_number(figure: Option<f64>) -> String {
    figure.map_or_else(|| "–".to_owned(), |figure| format!("{figure:.0}"))
}

fn write_goodput(text: &mut fmt::Formatter<'_>, rows: &[GoodputRow]) -> fmt::Result {
    writeln!(
        text,
        "| variant | attack, % of full bursts | offered Mpps | received Mpps | requests that arrived | p50 µs | p99 µs |"
    )?;
    writeln!(text, "| --- | ---: | ---: | ---: | ---: | ---: | ---: |")?;
    for row in rows {
        writeln!(
            text,
            "| {} | {} | {:.2} | {:.2} | {:.1} % | {} | {} |",
            row.variant,
            row.attack_percent,
            row.offered_mpps,
            row.mpps,
            row.goodput * 100.0,
            whole_number(row.p50_us),
            whole_number(row.p99_us),
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::row::example;

    #[test]
    fn json_has_the_keys_that_checks_read() {
        let rows = vec![
            example("weir", 1_000, Method::Softirq, 200.0),
            example("nft", 1_000, Method::Softirq, 500.0),
            example("weir", 1_000, Method::BpfStats, 100.0),
            example("bare-drop", 1_000, Method::BpfStats, 50.0),
        ];
        let report = Report::new(rows, Vec::new(), Vec::new(), Vec::new());
        let line = serde_json::to_string(&report).unwrap();
        assert!(!line.contains('\n'));
        let json: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert_eq!(json["ratio_to_nft"]["1000"], 2.5);
        assert_eq!(json["above_empty_ratio_to_nft"]["1000"], 3.0);
        assert_eq!(json["ratio_to_drop"]["1000"], 0.5);
        assert!(json["above_empty_ratio_to_drop"].is_null());
        for key in ["ratio_to_header_read", "ratio_to_hashlimit", "ratio_to_lru"] {
            assert!(json[key].is_object(), "{key}");
        }
        assert_eq!(json["rows"].as_array().unwrap().len(), 4);
        assert_eq!(json["rows"][0]["method"], "softirq");
        let keys = "variant keys offered_mpps mpps ns_per_packet ns_per_packet_range method family \
                    cold generator_bound rounds";
        for key in keys.split(' ') {
            assert!(!json["rows"][0][key].is_null(), "{key}");
        }
        assert_eq!(serde_json::from_str::<Report>(&line).unwrap(), report);
    }

    #[test]
    fn markdown_has_every_row() {
        let mut cold = example("nft", 1_000, Method::BpfStats, 500.0);
        cold.conditions.cold = true;
        let rows = vec![example("weir", 1_000, Method::BpfStats, 200.0), cold];
        let report = Report::new(rows, Vec::new(), Vec::new(), Vec::new());
        assert_eq!((report.rows.len(), report.further_rows.len()), (1, 1));
        let text = report.to_string();
        let table = "| bpf-stats | 1000 | 1000, cold |\n| --- | ---: | ---: |\n\
                     | weir | 200 | |\n| nft | | 500 |\n";
        assert!(text.contains(table), "{text}");
    }
}
