//! Published vectors, the judge's rules, and simulated experiments.

mod judge;
mod results;
mod rows;
mod shoppers;
mod simulated;
mod support;
mod users;
mod vectors;
