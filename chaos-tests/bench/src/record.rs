//! The pages that `--record` writes. No page names a commit.

use std::{fmt::Display, fs, path::Path};

use anyhow::{Context as _, Result};

use crate::{against::Comparison, plot, report::Report};

/// Writes a report as pages, as JSON and as a plot. `options` are those of the run.
pub(crate) fn report(report: &Report, options: &str) -> Result<()> {
    write("docs/bench/data-plane.md", &times_page(report, options))?;
    write(
        "docs/internals/packet-instructions.md",
        &instructions_page(report, options),
    )?;
    let json = serde_json::to_string(report)? + "\n";
    write("docs/bench/data-plane.json", &json)?;
    plot::draw(report, Path::new("docs/bench/data-plane.svg"))
}

/// Writes the figures of a comparison that complement those of a report.
pub(crate) fn comparison(comparison: &Comparison, options: &str) -> Result<()> {
    let text = page(
        "Packets within their source's limit",
        &format!("--against COMMIT {options}"),
        comparison.published(),
    );
    write("docs/bench/comparison.md", &text)
}

fn times_page(report: &Report, options: &str) -> String {
    let picture = "![CPU time for each packet, and a good client's latency](data-plane.svg)";
    let figures = format!("{picture}\n\n{}", report.times());
    page("What the data plane costs", options, figures)
}

fn instructions_page(report: &Report, options: &str) -> String {
    page("Instructions of a packet", options, report.instructions())
}

/// Returns a page with figures and the command that measured them.
fn page(title: &str, options: &str, figures: impl Display) -> String {
    format!(
        "# {title}\n\nWritten by `cargo xtask bench data-plane {options} --record`.\nThe \
         [method](../internals/benchmark-methods.md#data-plane) explains the names in the tables.\n\n{figures}"
    )
}

fn write(path: &'static str, text: &str) -> Result<()> {
    if let Some(directory) = Path::new(path).parent() {
        fs::create_dir_all(directory).context(path)?;
    }
    fs::write(path, text).context(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_pages_show_the_recorded_json() {
        let json = include_str!("../../../docs/bench/data-plane.json");
        let times = include_str!("../../../docs/bench/data-plane.md");
        let instructions = include_str!("../../../docs/internals/packet-instructions.md");
        let report: Report = serde_json::from_str(json).unwrap();
        let (_, rest) = times.split_once("bench data-plane ").unwrap();
        let (options, _) = rest.split_once(" --record").unwrap();
        assert_eq!(times_page(&report, options), times);
        assert_eq!(instructions_page(&report, options), instructions);
    }
}
