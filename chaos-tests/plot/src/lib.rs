//! Charts as SVG files: the style that all plots share, and the line charts of benchmarks.

#![forbid(unsafe_code)]

pub mod canvas;
mod lines;
mod number;

pub use lines::{LineChart, draw_lines};
pub use number::thousands;
