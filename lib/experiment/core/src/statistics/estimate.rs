//! Ratios and their differences, with variances from the spread between groups (the delta method).
//!
//! The requests of one user resemble each other, so single requests would give far too small a
//! variance. Groups of users are independent.

use alloc::vec::Vec;

use libm::sqrt;

/// The ratio of two sums over the groups of an arm.
#[derive(Clone, Debug)]
pub struct Ratio {
    /// The ratio.
    pub value: f64,
    /// Each group's part of its error.
    residuals: Vec<f64>,
}

/// A difference between two arms.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Estimate {
    /// The new arm's value minus that of the arm in force.
    pub difference: f64,
    /// The variance of `difference`.
    pub variance: f64,
}

impl Ratio {
    /// Returns the ratio of each group's numerator and denominator; `None` if all denominators are zero.
    #[must_use]
    pub fn new(numerators: &[f64], denominators: &[f64]) -> Option<Self> {
        let total: f64 = denominators.iter().sum();
        let value = numerators.iter().sum::<f64>() / total;
        let (groups, scale) = (numerators.iter().zip(denominators), total.recip());
        (total > 0.0).then(|| Self {
            value,
            residuals: groups.map(|(x, n)| (x - value * n) * scale).collect(),
        })
    }

    /// Returns the ratio with the variance of the jackknife: each group's residual is the change of the ratio without
    /// it. A group with most of the traffic then cannot pass its own value off as certain.
    #[must_use]
    pub fn jackknifed(mut self, denominators: &[f64]) -> Self {
        let total: f64 = denominators.iter().sum();
        for (residual, own) in self.residuals.iter_mut().zip(denominators) {
            *residual *= total / (total - own).max(1.0);
        }
        self
    }

    /// Returns the variance of the ratio.
    #[must_use]
    pub fn variance(&self) -> f64 {
        let groups = self.residuals.len() as f64;
        groups / (groups - 1.0) * self.product(self)
    }

    fn product(&self, other: &Self) -> f64 {
        let pairs = self.residuals.iter().zip(&other.residuals);
        pairs.map(|(own, other)| own * other).sum()
    }

    /// Returns the variance that is left without the part that `earlier` explains.
    fn variance_beyond(&self, earlier: &Self, slope: f64) -> f64 {
        let groups = self.residuals.len() as f64;
        let pairs = self.residuals.iter().zip(&earlier.residuals);
        let left = pairs.map(|(now, earlier)| now - slope * earlier);
        groups / (groups - 2.0) * left.map(|left| left * left).sum::<f64>()
    }
}

impl Estimate {
    /// Returns `b − a`, for arms with these planned sizes.
    #[must_use]
    pub fn absolute([a, b]: &[Ratio; 2], sizes: [f64; 2]) -> Self {
        Self {
            difference: b.value - a.value,
            variance: combined([a.variance(), b.variance()], sizes),
        }
    }

    /// Returns `b / a − 1`.
    #[must_use]
    pub fn relative([a, b]: &[Ratio; 2]) -> Self {
        let factor = b.value / a.value;
        Self {
            difference: factor - 1.0,
            variance: (b.variance() + a.variance() * factor * factor) / (a.value * a.value),
        }
    }

    /// Returns `b − a` without the difference that the same groups had `earlier` (CUPED).
    #[must_use]
    pub fn adjusted(now: &[Ratio; 2], earlier: &[Ratio; 2], sizes: [f64; 2]) -> Self {
        let slope = slope(now, earlier);
        let [a, b] = [0, 1].map(|arm| now[arm].value - slope * earlier[arm].value);
        let variances = [0, 1].map(|arm| now[arm].variance_beyond(&earlier[arm], slope));
        Self {
            difference: b - a,
            variance: combined(variances, sizes),
        }
    }

    /// Returns the standard error.
    #[must_use]
    pub fn error(self) -> f64 {
        sqrt(self.variance)
    }

    /// Returns the difference in standard errors.
    #[must_use]
    pub fn score(self) -> f64 {
        self.difference / self.error()
    }
}

/// Returns the variance of a difference: the sum of those of its arms, or more if their sizes differ.
///
/// A small arm often lacks the rare users with many errors, and then looks both better and certain. So the
/// result is at least what it would be if the units of both arms varied alike.
fn combined([a, b]: [f64; 2], [size_a, size_b]: [f64; 2]) -> f64 {
    (a + b).max(a * size_a / size_b + b * size_b / size_a)
}

/// Returns θ, the part of a group's earlier residual that persists; 0 if the groups did not differ.
#[must_use]
pub fn slope([a, b]: &[Ratio; 2], [earlier_a, earlier_b]: &[Ratio; 2]) -> f64 {
    let spread = earlier_a.product(earlier_a) + earlier_b.product(earlier_b);
    if spread > 0.0 {
        (a.product(earlier_a) + b.product(earlier_b)) / spread
    } else {
        0.0
    }
}
