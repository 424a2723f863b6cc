//! Self-contained HTML page with the figures, plots, environment and seeds of all runs.

use std::{fs, path::Path, process::Command};

use anyhow::{Context as _, Result};

use crate::{
    command,
    environment::Environment,
    finding::Finding,
    fleet::Timing,
    plot::{self, Plot},
    scenario::{RATE, Report},
};

const STYLE: &str = "body{font:15px/1.5 system-ui,sans-serif;color:#282c34;max-width:1240px;margin:2em auto;\
padding:0 1em}h1{font-size:1.7em}h2{margin-top:2.2em;border-bottom:1px solid #ddd}table{border-collapse:\
collapse;margin:1em 0}td,th{padding:.25em .9em .25em 0;text-align:left;border-bottom:1px solid #eee;\
vertical-align:top}td.n,th.n{text-align:right;font-variant-numeric:tabular-nums}.pass{color:#008a5e}.fail\
{color:#c0392b;font-weight:bold}.aside{color:#6e7681}svg{max-width:100%;height:auto}summary{cursor:pointer;\
color:#6e7681}";

const EXPLANATION: &str = "<p class=\"aside\">Every figure is the receiver's: a program behind the limiter \
counts packets in bins of one millisecond, and shares no code with it. Over-admission is the largest excess \
of any window over rate and burst, in seconds of budget. Utilisation is what was admitted of what could be, \
outside the settle intervals that each run lists. Figures marked ~ were not judged: the machine did not \
send 99 % of what it was asked for, so that times say more about it than about Weir. Over-admission is \
judged always.</p>\n";

/// The growing page. Each run is rendered once.
#[derive(Debug, Default)]
pub(crate) struct Page {
    environment: String,
    runs: usize,
    failed: usize,
    /// Largest excess of any run, in seconds of budget.
    worst: f64,
    rows: String,
    sections: String,
}

impl Page {
    /// Returns a page without runs.
    pub(crate) fn new(first_seed: u64) -> Self {
        Self {
            environment: environment(first_seed),
            ..Self::default()
        }
    }

    /// Adds a run.
    pub(crate) fn add(&mut self, report: &Report) -> Result<()> {
        let (number, name, seed, verdict) = (self.runs, report.name, report.seed, report.verdict);
        let story = escaped(report.story);
        self.runs += 1;
        self.failed += usize::from(verdict != "pass");
        self.worst = self.worst.max(report.over_admission.unwrap_or(0.0));
        self.rows += &format!(
            "<tr><td><a href=\"#run{number}\">{name}</a><td>{story}{}{}{}{}{}\
             <td class=\"{verdict}\">{verdict}</tr>\n",
            figure(Some(seed as f64), 0),
            figure(report.over_admission.map(|seconds| seconds * 1e3), 2),
            figure(report.utilisation, 3),
            figure(report.recovery_ms_p99, 0),
            figure(report.pace, 3),
        );
        self.sections += &format!(
            "<h2 id=\"run{number}\">{name} <span class=\"{verdict}\">{verdict}</span></h2>\n<p>{story} \
             <span class=\"aside\">Again: <code>cargo xtask chaos --scenario {name} --seed {seed}</code>\
             </span></p>\n<table><tr><th><th>what<th class=\"n\">measured<th><th>bar</tr>\n{}</table>\n",
            report.findings.iter().map(row).collect::<String>(),
        );
        let Some(played) = &report.played else {
            return Ok(());
        };
        self.sections += &plot::svg(&Plot {
            title: name,
            recording: &played.recording,
            rate: RATE,
            tick: Timing::default().tick,
            flood: None,
        })?;
        let settle = report.settle.iter();
        let settle = settle
            .map(|(begin, end, why)| format!("<li>{begin} to {end} ms: {}</li>\n", escaped(why)));
        self.sections += &format!(
            "\n<details><summary>settle intervals, in which utilisation is not judged</summary>\
             <ul>\n{}</ul></details>\n",
            settle.collect::<String>()
        );
        Ok(())
    }

    /// Writes the page. It is replaced atomically, so readers never see half of it.
    pub(crate) fn write(&self, path: &Path) -> Result<()> {
        let unfinished = path.with_extension("html.new");
        fs::write(&unfinished, self.text())
            .and_then(|()| fs::rename(&unfinished, path))
            .with_context(|| path.display().to_string())
    }

    fn text(&self) -> String {
        format!(
            "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\"><title>Weir under faults</title>\
             <style>{STYLE}</style></head><body>\n<h1>Weir under faults</h1>\n<p>{} runs, {} failed. The \
             most that was ever admitted above a strict budget: <b>{:.2} ms of budget</b>; 5 ms are allowed, \
             of which up to 2 ms are the width of the receiver's bins.</p>\n<table>\n{}</table>\n\
             <table><tr><th>scenario<th>story<th class=\"n\">seed<th class=\"n\">over-admission, ms\
             <th class=\"n\">utilisation<th class=\"n\">recovery, ms<th class=\"n\">pace<th>verdict</tr>\n\
             {}</table>\n{EXPLANATION}{}</body></html>\n",
            self.runs,
            self.failed,
            self.worst * 1e3,
            self.environment,
            self.rows,
            self.sections,
        )
    }
}

fn environment(first_seed: u64) -> String {
    let said = |program: &str, arguments: &[&str]| {
        let text = command::run(Command::new(program).args(arguments));
        text.map_or("unknown".to_owned(), |text| text.trim().to_owned())
    };
    let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load: Vec<&str> = load.split(' ').take(3).collect();
    let timing = Timing::default();
    let fleet = format!(
        "hosts in network namespaces, native XDP on veth, a ZooKeeper ensemble of three; tick {} ms, lease \
         {} s, session {} s",
        timing.tick.as_millis(),
        timing.lease.as_secs(),
        timing.session.as_secs()
    );
    let zookeeper = ["--show", "--showformat", "${Version}", "zookeeper"];
    let facts = [
        ("date", said("date", &["-u", "+%Y-%m-%d %H:%M UTC"])),
        ("machine", Environment::here().to_string()),
        ("load when it began, over 1, 5 and 15 min", load.join(", ")),
        ("fleet", fleet),
        ("first seed", first_seed.to_string()),
        ("Weir", env!("CARGO_PKG_VERSION").to_owned()),
        ("ZooKeeper", said("dpkg-query", &zookeeper)),
    ];
    facts
        .map(|(name, fact)| format!("<tr><td class=\"aside\">{name}<td>{fact}</tr>\n"))
        .concat()
}

fn row(finding: &Finding) -> String {
    let class = match (finding.judged, finding.holds()) {
        (false, _) => "aside",
        (true, true) => "pass",
        (true, false) => "fail",
    };
    format!(
        "<tr><td class=\"{class}\">{}<td>{}{}<td>{}<td>{}</tr>\n",
        finding.mark(),
        escaped(&finding.what),
        figure(finding.measured, 4),
        finding.unit,
        escaped(&finding.bar()),
    )
}

/// Returns a cell with a number.
fn figure(value: Option<f64>, digits: usize) -> String {
    let value = value.map_or("–".to_owned(), |value| format!("{value:.digits$}"));
    format!("<td class=\"n\">{value}")
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_names_every_run_and_how_to_repeat_it() {
        let finding = Finding::new("a < b", None, (0.0, 1.0), "s");
        let mut report = Report::new("demand-step", "Ten times & more.", 7, vec![finding]);
        report.over_admission = Some(0.001);
        let mut page = Page::default();
        page.add(&report).unwrap();
        let page = page.text();
        assert!(page.contains("cargo xtask chaos --scenario demand-step --seed 7"));
        assert!(page.contains("Ten times &amp; more."));
        assert!(page.contains("✗") && page.contains("a &lt; b"));
        assert!(page.contains("1.00 ms of budget"), "{page}");
        assert!(!page.contains("<script") && !page.contains("http:"));
    }
}
