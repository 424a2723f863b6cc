//! Plot of a flood: the offered and the admitted packets of clients and of the flood, beside each other.

use std::ops::Range;

use plotters::prelude::*;
use weir_plot::canvas::{Axis, COLOURS, Drawn, FONT, GREY, INK, LEFT, Panel, chart, legend};

use super::recording::{draw_budget, thousand};
use crate::series::{Bin, Series};

/// Height in pixels.
pub(super) const HEIGHT: u32 = 370;
/// Height of the title and the legend.
const HEAD: u32 = 76;
/// Averaging interval of the counts.
const TICK: Bin = 100;
/// The classes, from the bottom of a chart upwards.
const CLASSES: [(RGBColor, &str); 2] = [(COLOURS[4], "clients"), (GREY, "flood")];

/// Content of the plot. Each pair of series has the clients first.
#[derive(Clone, Debug)]
pub(crate) struct FloodPlot<'a> {
    pub title: &'a str,
    pub bins: Range<Bin>,
    pub offered: [&'a Series; 2],
    pub admitted: [&'a Series; 2],
}

impl FloodPlot<'_> {
    /// Draws both charts with one scale. `budget` is in packets per second.
    pub(super) fn draw(&self, area: &Panel<'_>, budget: f64) -> Drawn {
        let (head, body) = area.split_vertically(HEAD);
        let style = TextStyle::from((FONT, 24, FontStyle::Bold).into_font()).color(&INK);
        head.draw(&Text::new(self.title.to_owned(), (LEFT as i32, 14), style))?;
        legend(&head, 50, CLASSES)?;
        let offered = self.outline(&self.offered).into_iter();
        let top = offered.map(|(_, rate)| rate).fold(budget, f64::max) * 1.12;
        let seconds = self.second(self.bins.end);
        let charts = [
            ("offered, packets/s", self.offered),
            ("admitted, packets/s", self.admitted),
        ];
        for ((caption, series), area) in charts.into_iter().zip(body.split_evenly((1, 2))) {
            let axis = Axis {
                values: 0.0..seconds,
                labels: &|second| format!("{second:.0} s"),
                most: 8,
            };
            let mut chart = chart(&area, caption, axis, top, &thousand)?;
            for (class, (colour, _)) in CLASSES.into_iter().enumerate() {
                let mut outline = self.outline(&series[..=class]);
                outline.extend(self.outline(&series[..class]).into_iter().rev());
                chart.draw_series([Polygon::new(outline, colour.mix(0.82))])?;
            }
            draw_budget(&mut chart, seconds, budget)?;
        }
        Ok(())
    }

    /// Returns the middle of each tick in seconds, with the sum of these rates.
    fn outline(&self, series: &[&Series]) -> Vec<(f64, f64)> {
        let point = |bin: Bin| {
            let rates = series.iter().map(|series| series.rate(bin..bin + TICK));
            (self.second(bin + TICK / 2), rates.sum())
        };
        let starts = self.bins.clone().step_by(TICK as usize);
        starts.map(point).collect()
    }

    fn second(&self, bin: Bin) -> f64 {
        (bin - self.bins.start) as f64 / 1e3
    }
}
