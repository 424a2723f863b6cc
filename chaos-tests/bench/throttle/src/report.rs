//! The figures of all proxies, as a table and a plot.

use std::{collections::BTreeMap, fmt, ops::RangeInclusive, path::Path};

use anyhow::Result;
use serde::Serialize;
use weir_plot::{LineChart, draw_lines};

use crate::proxies::Proxy;

#[derive(Default, Serialize)]
pub(crate) struct Report {
    rows: Vec<Row>,
    /// The steps of the growing load.
    pub(crate) curves: BTreeMap<Proxy, Vec<Point>>,
}

/// One figure of all proxies. JSON has `null` for "never".
#[derive(Serialize)]
struct Row {
    name: &'static str,
    bar: Option<RangeInclusive<f64>>,
    measured: BTreeMap<Proxy, f64>,
}

#[derive(Clone, Copy, Serialize)]
pub(crate) struct Point {
    pub(crate) load_percent: f64,
    pub(crate) goodput_percent: f64,
    pub(crate) p99_ms: f64,
}

/// The range of a result that can be wrong. Times and ratios have none.
pub(crate) type Bar = Option<RangeInclusive<f64>>;

pub(crate) const fn at_most(most: f64) -> Bar {
    Some(f64::NEG_INFINITY..=most)
}

impl Report {
    /// Adds a figure, and prints it as progress.
    pub(crate) fn add(&mut self, proxy: Proxy, name: &'static str, value: f64, bar: Bar) {
        eprintln!("{proxy}: {name}: {value:.2}");
        let measured = BTreeMap::from([(proxy, value)]);
        match self.rows.iter_mut().find(|row| row.name == name) {
            Some(row) => row.measured.extend(measured),
            None => self.rows.push(Row {
                name,
                bar,
                measured,
            }),
        }
    }

    /// Returns true if all of Weir's figures meet their bars.
    pub(crate) fn is_passed(&self) -> bool {
        self.rows.iter().all(Row::is_passed)
    }

    pub(crate) fn draw(&self, path: &Path) -> Result<()> {
        let chart = |caption, value: fn(&Point) -> f64| {
            let line = |curve: &Vec<Point>| {
                let points = curve.iter().map(|point| (point.load_percent, value(point)));
                points.filter(|(_, value)| value.is_finite()).collect()
            };
            LineChart {
                caption,
                is_logarithmic: false,
                lines: self.curves.values().map(line).collect(),
            }
        };
        let charts = [
            chart("goodput by load, both in % of capacity", |one| {
                one.goodput_percent
            }),
            chart(
                "latency of successes in ms (p99), by load in % of capacity",
                |one| one.p99_ms,
            ),
        ];
        let names = Vec::from_iter(self.curves.keys().map(Proxy::to_string));
        draw_lines(
            &Vec::from_iter(names.iter().map(String::as_str)),
            &charts,
            path,
        )
    }
}

impl Row {
    fn is_passed(&self) -> bool {
        let both = self.bar.as_ref().zip(self.measured.get(&Proxy::Weir));
        both.is_none_or(|(bar, value)| bar.contains(value))
    }
}

/// Formats a table in Markdown.
impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut proxies = Vec::from_iter(self.rows.iter().flat_map(|row| row.measured.keys()));
        proxies.sort();
        proxies.dedup();
        let names = String::from_iter(proxies.iter().map(|proxy| format!(" {proxy} |")));
        let lines = " ---: |".repeat(proxies.len() + 1);
        write!(out, "| figure | bar |{names}\n| --- |{lines}")?;
        for row in &self.rows {
            let bar = match row.bar.clone().map(RangeInclusive::into_inner) {
                None => String::new(),
                Some((f64::NEG_INFINITY, most)) => format!("at most {most}"),
                Some((exact, _)) => exact.to_string(),
            };
            let verdict = if row.is_passed() { "" } else { ": **missed**" };
            write!(out, "\n| {} | {bar}{verdict} |", row.name)?;
            for proxy in &proxies {
                match row.measured.get(proxy) {
                    Some(value) if value.is_finite() => {
                        write!(out, " {} |", (value * 10.0).round() / 10.0)?
                    }
                    Some(_) => write!(out, " never |")?,
                    None => write!(out, " – |")?,
                }
            }
        }
        Ok(())
    }
}
