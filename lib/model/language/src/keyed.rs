//! The amounts of one key on one host, and the bounds of the table of keys.
//!
//! The bucket of a key is one instant of 48 bits, in nanoseconds, that wraps. So the debt of a key
//! has to stay far below the wrap, and a token must not be worth so little time that rounding
//! matters.

use weir_model::{
    amount::{Amount, Scale, Units, UnitsPerSecond},
    policy::{Cost, Promise},
};

use crate::{
    terms::Terms,
    terms_error::{TermsError, TermsWarning},
};

/// The largest rate of a key. Above it, a token is worth less than a microsecond.
const MAX_KEY_TOKENS_PER_SECOND: u64 = 1_000_000;
/// The largest rate of a key in bits, at which a thousand packets take about a millisecond.
const MAX_KEY_BITS_PER_SECOND: u64 = 10_000_000_000;
/// The longest time for which a key may repay its burst: a quarter of the range of 48 bits.
pub(super) const MAX_DEBT_NANOS: u128 = 1 << 46;
const NANOS_PER_TENTH_OF_HOUR: u128 = 360_000_000_000;

// `TermsError::KeyTooSlow` names 19.5 hours.
const _: () = assert!(MAX_DEBT_NANOS / NANOS_PER_TENTH_OF_HOUR == 195);

/// Returns the reasons why the keys of these terms cannot be enforced.
pub(super) fn errors(terms: &Terms, burst_tokens: u64, least: u64) -> Vec<TermsError> {
    let mut errors = Vec::new();
    let cost = terms.rate.cost;
    let tokens = u128::from(terms.rate.tokens);
    let period = terms.rate.period.as_nanos();
    let most = match cost {
        Cost::Packets | Cost::Connections => MAX_KEY_TOKENS_PER_SECOND,
        Cost::Bits => MAX_KEY_BITS_PER_SECOND,
    };
    if tokens * 1_000_000_000 > u128::from(most) * period {
        errors.push(TermsError::KeyTooFast { most, cost });
    }
    // A rate of zero would also cause every other error about rates.
    let debt = (u128::from(burst_tokens) * period).checked_div(tokens);
    if let Some(debt) = debt.filter(|debt| *debt > MAX_DEBT_NANOS) {
        let tenths = debt.div_ceil(NANOS_PER_TENTH_OF_HOUR);
        errors.push(TermsError::KeyTooSlow {
            tenths_of_hours: u64::try_from(tenths).unwrap_or(u64::MAX),
        });
    }
    let covers_least = |burst: u64| burst >= least;
    if covers_least(burst_tokens) && !covers_least(burst_tokens / parts(terms)) {
        errors.push(TermsError::KeyShareTooSmall {
            members: terms.max_members,
            least,
            cost,
        });
    }
    errors
}

/// Returns the amount that one key may spend on one host.
pub(super) fn amount(terms: &Terms, budget: Amount) -> Amount {
    let parts = parts(terms);
    Amount {
        rate: UnitsPerSecond(budget.rate.0 / parts),
        burst: Units(budget.burst.0 / parts),
    }
}

/// Returns the number by which the limit is divided for one key on one host. For `strict`, the
/// hosts share one half, and the other is reserved for hot keys. In a fleet of one, the host has
/// the whole limit.
fn parts(terms: &Terms) -> u64 {
    match (terms.promise, terms.max_members) {
        (Promise::Strict, 2..) => 2 * u64::from(terms.max_members),
        _ => 1,
    }
}

/// Returns a note about consequences of keys with this `amount` each.
pub(super) fn warning(
    terms: &Terms,
    scale: Scale,
    amount: Amount,
    percent: f64,
) -> Option<TermsWarning> {
    let members = terms.max_members;
    match terms.promise {
        Promise::Elastic if members > 1 => Some(TermsWarning::Unmerged { percent, members }),
        Promise::Strict if members > 1 => Some(TermsWarning::KeyShare {
            members,
            rate: scale.tokens_per_second(amount.rate),
            burst: scale.tokens(amount.burst),
            cost: terms.rate.cost,
        }),
        _ => None,
    }
}
