//! The normal distribution and Student's t.

use core::f64::consts::SQRT_2;

use libm::{erfc, sqrt};

/// The margin of a 95 % interval, in standard errors.
pub const Z_95: f64 = 1.96;
/// A bound above every critical value that is needed.
const MAX_CRITICAL: f64 = 16.0;
/// Number of halvings that find a critical value to six decimals.
const HALVINGS: usize = 24;

/// Returns the probability that a standard normal number is below `z`.
#[must_use]
pub fn normal(z: f64) -> f64 {
    erfc(-z / SQRT_2) / 2.0
}

/// Returns the two-sided p-value of `t`. The degrees of freedom are rounded down to an even number,
/// for which the distribution is a finite sum.
#[must_use]
pub fn student_p(t: f64, freedom: u32) -> f64 {
    let even = f64::from(freedom / 2 * 2);
    let cosine_squared = even / (even + t * t);
    let (mut term, mut sum) = (1.0, 0.0);
    for index in 1..=freedom / 2 {
        sum += term;
        term *= cosine_squared * (1.0 - 0.5 / f64::from(index));
    }
    (1.0 - sqrt(1.0 - cosine_squared) * sum).max(0.0)
}

/// Returns the `t` whose two-sided p-value is `level`.
#[must_use]
pub fn student_critical(level: f64, freedom: u32) -> f64 {
    let (mut low, mut high) = (0.0, MAX_CRITICAL);
    for _ in 0..HALVINGS {
        let middle = f64::midpoint(low, high);
        if student_p(middle, freedom) > level {
            low = middle;
        } else {
            high = middle;
        }
    }
    high
}
