//! Published vectors, the judge's rules, and simulated experiments.

mod judge;
mod simulated;
mod support;
mod users;
mod vectors;
