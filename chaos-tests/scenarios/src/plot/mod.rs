//! Plots of the recordings of fleets, as SVG files.

mod flood;
mod recording;
mod strip;

pub(crate) use self::{
    flood::FloodPlot,
    recording::{Plot, draw, svg},
};
