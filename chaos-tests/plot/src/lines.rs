//! Charts with lines, beside each other.

use std::path::Path;

use anyhow::{Result, anyhow};
use plotters::prelude::*;

use crate::{
    canvas::{Axis, COLOURS, Drawn, Labels, Panel, chart, legend},
    number::thousands,
};

/// Size in pixels.
const SIZE: (u32, u32) = (1_200, 440);
/// Height of the legend.
const HEAD: u32 = 40;

/// A chart with lines whose values begin at zero.
pub struct LineChart {
    /// Title with a description of both axes.
    pub caption: &'static str,
    /// True for a logarithmic horizontal axis, with values from 1 on.
    pub is_logarithmic: bool,
    /// Points of each line, in the order of the legend.
    pub lines: Vec<Vec<(f64, f64)>>,
}

/// Writes charts with a common legend to an SVG file.
pub fn draw_lines(names: &[&str], charts: &[LineChart], path: &Path) -> Result<()> {
    draw(names, charts, path).map_err(|error| anyhow!("cannot draw {}: {error}", path.display()))
}

fn draw(names: &[&str], charts: &[LineChart], path: &Path) -> Drawn {
    let root = SVGBackend::new(path, SIZE).into_drawing_area();
    root.fill(&WHITE)?;
    let (head, body) = root.split_vertically(HEAD);
    legend(&head, 12, COLOURS.into_iter().zip(names.iter().copied()))?;
    for (chart, area) in charts.iter().zip(body.split_evenly((1, charts.len()))) {
        chart.draw(&area)?;
    }
    root.present()?;
    Ok(())
}

impl LineChart {
    fn draw(&self, area: &Panel<'_>) -> Drawn {
        let x = |value: f64| match self.is_logarithmic {
            true => value.log10(),
            false => value,
        };
        let points = || self.lines.iter().flatten();
        let last = points().map(|(at, _)| x(*at)).fold(0.0, f64::max);
        let top = points().map(|(_, value)| *value).fold(0.0, f64::max) * 1.05;
        let axis = Axis {
            values: -0.02 * last..last,
            labels: &|value| match self.is_logarithmic {
                true => thousands(10_f64.powf(*value)),
                false => thousands(*value),
            },
            most: 8,
        };
        let labels: Labels<'_> = &|value| thousands(*value);
        let mut chart = chart(area, self.caption, axis, top, labels)?;
        for (line, colour) in self.lines.iter().zip(COLOURS) {
            let line = line.iter().map(|(at, value)| (x(*at), *value));
            let series = LineSeries::new(line, colour.stroke_width(2)).point_size(3);
            chart.draw_series(series)?;
        }
        Ok(())
    }
}
