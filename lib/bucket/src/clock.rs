//! The entitlement clock: the budget that a limit has received so far.
//!
//! Positions are in units and wrap around 2^64, so only their difference is compared.

use crate::grant::Grant;

/// Rates are stored as units per nanosecond times 2^32, similar to the kernel's clock sources.
const SHIFT: u32 = 32;
const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// Returns the multiplier of a rate in units per second, rounded down. The rate is at most 2^40, so
/// the multiplier is below 2^43. From 233 units per second on it is accurate to 0.1 %.
#[must_use]
pub const fn multiplier(units_per_second: u64) -> u64 {
    let whole = units_per_second / NANOS_PER_SECOND;
    let rest = units_per_second % NANOS_PER_SECOND;
    // The rest is below 2^30, so the shift loses no bits.
    (whole << SHIFT) + (rest << SHIFT) / NANOS_PER_SECOND
}

/// Returns the units gained in `nanos` at a rate: ⌊`nanos · multiplier` / 2^32⌋ modulo 2^64, for
/// any values. Computed in two halves, since BPF has no 128-bit multiplication.
#[inline(always)]
#[must_use]
pub const fn advance(nanos: u64, multiplier: u64) -> u64 {
    const LOW: u64 = u32::MAX as u64;
    let (nanos_high, nanos_low) = (nanos >> SHIFT, nanos & LOW);
    let (rate_high, rate_low) = (multiplier >> SHIFT, multiplier & LOW);
    (nanos_high.wrapping_mul(rate_high) << SHIFT)
        .wrapping_add(nanos_high.wrapping_mul(rate_low))
        .wrapping_add(nanos_low.wrapping_mul(rate_high))
        .wrapping_add(nanos_low.wrapping_mul(rate_low) >> SHIFT)
}

/// Returns a number of nanoseconds in which a clock gains fewer than `units`, which are at least 1.
#[inline(always)]
pub(crate) const fn time_without(units: u64, multiplier: u64) -> u64 {
    /// A larger number could make the sum of the result and a time overflow.
    const MAX_UNITS: u64 = (1 << 30) - 1;
    let fewer = units.wrapping_sub(1);
    let fewer = if fewer < MAX_UNITS { fewer } else { MAX_UNITS };
    (fewer << SHIFT) / (multiplier | 1)
}

/// The state of a limit's entitlement clock at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entitlement {
    /// Position of the clock, V. It bounds the spent units.
    pub position: u64,
    /// Maximum number of unspent units. Older ones are lost.
    pub burst: u64,
}

/// Returns the state of a grant's clock at `now`, according to rule 8, *expiry*.
///
/// The clock never goes back: a `now` before the start of the grant (clocks of two CPUs may differ
/// slightly) counts as its start. At `expires` it continues without a step. If the floor's burst is
/// larger than the grant's, the difference starts empty, like any burst that grows. A segment that
/// begins after its own end keeps what was unspent then.
#[inline(always)]
#[must_use]
pub const fn entitlement_at(grant: &Grant, now: u64) -> Entitlement {
    let granted = now.saturating_sub(grant.t0_ns);
    if now < grant.expires_ns {
        return Entitlement {
            position: grant
                .v0
                .wrapping_add(advance(granted, grant.rate_multiplier)),
            burst: grant.burst,
        };
    }
    let until_end = grant.expires_ns.saturating_sub(grant.t0_ns);
    let after_end = granted - until_end;
    let since_end = advance(after_end, grant.floor_multiplier);
    // The unspent units at the end of the grant, plus the gain since, up to the floor's burst.
    // After a very long time the sum exceeds any burst, or wraps; both cases yield the floor's
    // burst.
    let at_end = if until_end == 0 {
        grant.carried_burst
    } else {
        grant.burst
    };
    let kept = match at_end.checked_add(since_end) {
        Some(kept) if after_end < WRAP_FREE_NS && kept < grant.floor_burst => kept,
        _ => grant.floor_burst,
    };
    Entitlement {
        position: grant
            .v0
            .wrapping_add(advance(until_end, grant.rate_multiplier))
            .wrapping_add(since_end),
        burst: kept,
    }
}

/// 97 days. Within this time even the largest rate (2^40 units a second) gains less than 2^63
/// units.
const WRAP_FREE_NS: u64 = 97 * 24 * 3_600 * NANOS_PER_SECOND;

#[cfg(test)]
mod tests {
    extern crate std;

    use super::*;
    use proptest::prelude::*;

    const MAX_RATE: u64 = 1 << 40;

    #[test]
    fn multipliers_round_down_and_are_accurate() {
        for rate in [0, 1, 233, 1_000, 999_999_999, 1_000_000_000, MAX_RATE] {
            let exact = (u128::from(rate) << 32) / 1_000_000_000;
            assert_eq!(u128::from(multiplier(rate)), exact);
        }
    }

    /// At the largest rate, the gain must not wrap within this time.
    #[test]
    fn the_wrap_free_time_is_short_enough() {
        let gained = (u128::from(WRAP_FREE_NS) * u128::from(multiplier(MAX_RATE))) >> 32;
        assert!(gained < 1 << 63);
    }

    proptest! {
        /// Guarantee 1.
        #[test]
        fn advance_is_the_wide_product(nanos: u64, rate: u64) {
            let wide = (u128::from(nanos) * u128::from(rate)) >> 32;
            prop_assert_eq!(advance(nanos, rate), wide as u64);
        }

        /// Guarantee 1.
        #[test]
        fn the_clock_is_continuous_and_never_goes_back(
            t0 in 0_u64..1 << 50,
            length in 0_u64..1 << 40,
            rate in 0..=MAX_RATE,
            floor in 0..=MAX_RATE,
            mut instants in prop::collection::vec(0_u64..1 << 51, 2..20),
        ) {
            let grant = Grant {
                t0_ns: t0,
                v0: u64::MAX - 5,
                expires_ns: t0 + length,
                rate_multiplier: multiplier(rate),
                floor_multiplier: multiplier(floor),
                burst: 1 << 20,
                floor_burst: 1 << 10,
                carried_burst: 0,
            };
            instants.extend([grant.expires_ns, grant.expires_ns.saturating_sub(1), t0]);
            instants.sort_unstable();
            for pair in instants.windows(2) {
                let [earlier, later] = [pair[0], pair[1]];
                let gained = entitlement_at(&grant, later)
                    .position
                    .wrapping_sub(entitlement_at(&grant, earlier).position);
                // Both segments may be rounded, so the tolerance is two units.
                let most = (u128::from(later - earlier) * u128::from(multiplier(rate.max(floor)))) >> 32;
                prop_assert!(u128::from(gained) <= most + 2, "{gained} > {most}");
            }
        }
    }
}
