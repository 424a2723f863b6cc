//! Limits of the first policy, and units.

use weir_model::{Amount, Limit, Scale, Units, UnitsPerSecond};

/// Scale of all limits in the first policy.
pub const SCALE: Scale = Scale { fraction_bits: 10 };

/// The finest scale of all policies; amounts of different policies are compared in its units.
pub const FINEST: Scale = Scale { fraction_bits: 12 };

/// Returns a strict limit with `rate` tokens a second, `burst` tokens, and a floor.
#[must_use]
pub fn limit(name: &str, rate: u64, burst: u64, floor: Amount) -> Limit {
    Limit {
        floor,
        ..Limit::strict(name, SCALE, amount(rate, burst))
    }
}

/// Returns an amount of `rate` tokens a second and `burst` tokens.
#[must_use]
pub const fn amount(rate: u64, burst: u64) -> Amount {
    Amount {
        rate: UnitsPerSecond(rate << SCALE.fraction_bits),
        burst: Units(burst << SCALE.fraction_bits),
    }
}
