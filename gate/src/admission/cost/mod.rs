//! Costs that are read from an answer while it streams through.

mod events;
mod meter;
mod scanner;

pub(super) use meter::{Cost, Meter};
