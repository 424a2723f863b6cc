//! The test whether arms have their planned sizes: multinomial against Dirichlet, valid at every look.

use libm::{lgamma, log};

/// Returns the logarithm of the Bayes factor against the plan. Its inverse is a p-value.
///
/// `shares` add up to 1. `prior` has the Dirichlet weight of each arm.
#[must_use]
pub fn log_evidence(units: &[u64], shares: &[f64], prior: &[f64]) -> f64 {
    let (all_units, all_prior) = (units.iter().sum::<u64>() as f64, prior.iter().sum());
    let arms = units.iter().zip(shares).zip(prior);
    let each = arms.map(|((&units, &share), &prior)| {
        lgamma(prior + units as f64) - lgamma(prior) - units as f64 * log(share)
    });
    lgamma(all_prior) - lgamma(all_prior + all_units) + each.sum::<f64>()
}
