//! Plots as SVG files: recordings of fleets, and lines of benchmarks.

mod canvas;
mod flood;
mod lines;
mod recording;
mod strip;

pub use self::lines::{LineChart, draw_lines};
pub(crate) use self::{
    flood::FloodPlot,
    recording::{Plot, draw, svg},
};
