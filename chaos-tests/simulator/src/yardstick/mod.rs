//! Published experiments with systems that divide one budget between hosts, repeated with this protocol. The
//! scenarios are equivalent, the code is not.

pub mod flow_shares;
pub mod leased_capacity;

use serde::Serialize;

/// One measured and one published result.
#[derive(Clone, Debug, Serialize)]
pub struct Figure {
    /// Description with the unit.
    pub what: &'static str,
    /// Published value in the same unit, if any.
    pub published: Option<f64>,
    /// Value measured here.
    pub measured: f64,
}

/// One scenario and its results.
#[derive(Clone, Debug, Serialize)]
pub struct Yardstick {
    /// Name.
    pub name: &'static str,
    /// Description.
    pub story: &'static str,
    /// Source of the published values.
    pub source: &'static str,
    /// Results.
    pub figures: Vec<Figure>,
    /// True if guarantee 1 held throughout the run.
    pub is_kept: bool,
}

/// Plays all scenarios with one seed.
#[must_use]
pub fn all(seed: u64) -> Vec<Yardstick> {
    vec![
        leased_capacity::measure(seed, leased_capacity::HOUR_S),
        flow_shares::measure(seed, flow_shares::SECONDS),
    ]
}
