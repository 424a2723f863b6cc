//! Arithmetic that simulated and real fleets share: the fair division that results are compared with, and the
//! random choices that a seed determines.
//!
//! It stands apart from the simulator, so that the demonstration does not have to build that.
#![forbid(unsafe_code)]

pub mod fairness;
pub mod rng;
