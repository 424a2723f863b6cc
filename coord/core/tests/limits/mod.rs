//! Limits for tests.

use weir_model::{Amount, Limit, Scale, Units, UnitsPerSecond};

pub(crate) fn limit(
    name: &str,
    rate: u64,
    burst: u64,
    floor_rate: u64,
    lacks_floors: bool,
) -> Limit {
    let scale = Scale { fraction_bits: 10 };
    let amount = |rate: u64, burst: u64| Amount {
        rate: UnitsPerSecond(rate << 10),
        burst: Units(burst << 10),
    };
    Limit {
        floor: if lacks_floors {
            Amount::ZERO
        } else {
            amount(floor_rate, 1)
        },
        ..Limit::strict(name, scale, amount(rate, burst))
    }
}
