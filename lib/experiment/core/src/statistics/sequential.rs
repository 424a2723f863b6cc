//! Intervals that hold at all looks together: Robbins' normal mixture.
//!
//! Each has a tuning τ², which decides at which variance it is tightest. The guarantee needs a tuning
//! that never changes.

use libm::{log, sqrt};

/// The sides on which an interval must hold, with the probability that it ever fails.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Boundary {
    /// Both ends hold together.
    TwoSided(f64),
    /// One end holds.
    OneSided(f64),
}

impl Boundary {
    /// Returns the tuning that makes the interval tightest at `variance`.
    #[must_use]
    pub fn tuning(self, variance: f64) -> f64 {
        let exponent = match self {
            Self::TwoSided(level) => -2.0 * log(level),
            Self::OneSided(level) => -2.0 * log(2.0 * level),
        };
        variance * (exponent + log(1.0 + exponent))
    }

    /// Returns the distance between an estimate and an end of its interval.
    #[must_use]
    pub fn margin(self, variance: f64, tuning: f64) -> f64 {
        let growth = sqrt(1.0 + tuning / variance);
        let evidence = match self {
            Self::TwoSided(level) => log(growth / level),
            Self::OneSided(level) => log(1.0 + growth / (2.0 * level)),
        };
        sqrt(2.0 * variance * (1.0 + variance / tuning) * evidence)
    }
}
