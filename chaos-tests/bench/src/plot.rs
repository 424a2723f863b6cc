//! Plot of the report: CPU time for each packet by number of sources, and a client's latency by level of
//! attack.

use std::path::Path;

use anyhow::Result;
use weir_plot::{LineChart, draw_lines};

use crate::{report::Report, row::Method};

/// Drawn variants, each with its name in the measurement of latency. A bare drop and the usual limiters are
/// enough for a comparison; the tables have all others.
const VARIANTS: [(&str, &str); 5] = [
    ("weir", "weir-keyed"),
    ("nft", "nft"),
    ("hashlimit", "hashlimit"),
    ("xdp-lru", ""),
    ("bare-drop", ""),
];

/// Writes the plot to an SVG file.
pub(crate) fn draw(report: &Report, path: &Path) -> Result<()> {
    let costs = |variant: &str| {
        let rows = report.rows.iter();
        rows.filter(|row| row.variant == variant && row.conditions.method == Method::Softirq)
            .map(|row| (f64::from(row.conditions.keys), row.ns_per_packet))
            .collect()
    };
    let latency = |variant: &str| {
        let rows = report.goodput.iter().filter(|row| row.variant == variant);
        rows.filter_map(|row| Some((f64::from(row.attack_percent), row.p99_us?)))
            .collect()
    };
    let charts = [
        LineChart {
            caption: "CPU time of the softirq for each packet in ns, by number of sources",
            is_logarithmic: true,
            lines: VARIANTS.map(|(name, _)| costs(name)).into(),
        },
        LineChart {
            caption: "latency of a good client in µs (p99), by attack in % of full bursts",
            is_logarithmic: false,
            lines: VARIANTS.map(|(_, name)| latency(name)).into(),
        },
    ];
    draw_lines(&VARIANTS.map(|(name, _)| name), &charts, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_figures_are_drawn_with_one_line_for_each_variant() {
        let records = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/bench");
        let text = std::fs::read_to_string(records.join("data-plane.json")).unwrap();
        let report: Report = serde_json::from_str(&text).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("plot.svg");
        draw(&report, &path).unwrap();
        let svg = std::fs::read_to_string(path).unwrap();
        for (name, _) in VARIANTS {
            assert!(svg.contains(&format!("\n{name}\n")), "{name}: {svg}");
        }
    }
}
