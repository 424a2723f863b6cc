//! The part of a burst that is reserved for tokens which CPUs have charged in advance.
//!
//! A CPU may spend such tokens at any later time, while the shared bucket refills. Both together
//! must not exceed the burst, so the shared bucket holds less. Packets and the installer apply the
//! same reserve, which follows from the burst and one word of the limit's slot.

use crate::clock::Entitlement;

/// The reserve is at most one part in 256 of the burst.
const PART_BITS: u32 = 8;
/// Bursts up to 32 times the largest reserve have none, since it would last for few packets only.
const THRESHOLD_BITS: u32 = 5;

/// Returns the units of a burst that are reserved, at most `max_reserve`. Neither the reserve nor the
/// rest shrinks when the burst grows.
#[inline(always)]
#[must_use]
pub const fn reserve(burst: u64, max_reserve: u64) -> u64 {
    let above_threshold = burst.saturating_sub(max_reserve << THRESHOLD_BITS);
    min(min(burst >> PART_BITS, max_reserve), above_threshold)
}

/// Returns the entitlement of the shared bucket.
#[inline(always)]
pub(crate) const fn without_reserve(entitlement: Entitlement, max_reserve: u64) -> Entitlement {
    Entitlement {
        burst: entitlement.burst - reserve(entitlement.burst, max_reserve),
        ..entitlement
    }
}

#[inline(always)]
const fn min(one: u64, other: u64) -> u64 {
    if one < other { one } else { other }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_bursts_have_no_reserve_and_large_ones_the_maximum() {
        let reserves = [0, 4_096, 4_097, 8_192, 32_768, 1 << 60].map(|burst| reserve(burst, 128));
        assert_eq!(reserves, [0, 0, 1, 32, 128, 128]);
        assert_eq!(reserve(1 << 60, 0), 0);
    }

    /// Otherwise a change of the burst could add tokens to the shared bucket.
    #[test]
    fn a_further_unit_of_the_burst_goes_to_the_reserve_or_to_the_rest() {
        for burst in 0..40_000 {
            let (before, after) = (reserve(burst, 128), reserve(burst + 1, 128));
            assert!(after == before || after == before + 1, "{burst}");
        }
    }
}
