//! Costs that are read from an answer while it streams through.
//!
//! A limit has a [`Tariff`], which names the `paths` of interest, and each request has a [`Meter`]. `events` and
//! `frames` take the JSON out of a stream, the `scanner` finds the values at those paths, and a `tally` keeps them.
//! `providers` describes the responses of language models.

mod events;
mod frames;
mod meter;
mod paths;
mod providers;
mod scanner;
mod tally;
mod tariff;
#[cfg(test)]
mod tests;

pub(crate) use meter::{Cost, Meter, is_compressed};
pub(crate) use tariff::Tariff;
