//! The token bucket: a single position, up to which the budget is spent.

use crate::clock::Entitlement;

/// Maximum apparent lead of a bucket over its clock. The real lead never exceeds the difference
/// between the clocks of two CPUs. A larger one means that an idle bucket is so far behind that the
/// distance has wrapped. At the largest rate this value is 12 days, and wrapping takes 194.
const LARGEST_LEAD: u64 = 1 << 60;

/// Returns the bucket's effective position: unspent tokens beyond the burst are lost.
#[inline(always)]
#[must_use]
pub const fn level_at(level: u64, entitlement: Entitlement) -> u64 {
    let behind = entitlement.position.wrapping_sub(level);
    let ahead = level.wrapping_sub(entitlement.position);
    if behind <= entitlement.burst || ahead <= LARGEST_LEAD {
        level
    } else {
        entitlement.position.wrapping_sub(entitlement.burst)
    }
}

/// Returns the bucket's new position after a packet of this cost; `None` if the packet is refused.
/// A cost is at most 2^61 units.
#[inline(always)]
#[must_use]
pub const fn charge(level: u64, entitlement: Entitlement, cost: u64) -> Option<u64> {
    let from = level_at(level, entitlement);
    let left = entitlement.position.wrapping_sub(from);
    // If the bucket is ahead of its clock, `left` has wrapped and exceeds any burst.
    if left <= entitlement.burst && cost <= left {
        Some(from.wrapping_add(cost))
    } else {
        None
    }
}

/// Returns the number of missing units for a packet of this cost.
#[inline(always)]
#[must_use]
pub const fn shortfall(level: u64, entitlement: Entitlement, cost: u64) -> u64 {
    level_at(level, entitlement)
        .wrapping_add(cost)
        .wrapping_sub(entitlement.position)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTITLEMENT: Entitlement = Entitlement {
        position: 1_000,
        burst: 100,
    };

    #[test]
    fn the_position_bounds_what_is_admitted() {
        assert_eq!(charge(990, ENTITLEMENT, 10), Some(1_000));
        assert_eq!(charge(990, ENTITLEMENT, 11), None);
        assert_eq!(charge(1_000, ENTITLEMENT, 1), None);
        assert_eq!(charge(1_001, ENTITLEMENT, 1), None);
        assert_eq!(charge(1_000, ENTITLEMENT, 0), Some(1_000));
    }

    #[test]
    fn the_shortfall_is_the_cost_minus_the_unspent_units() {
        assert_eq!(shortfall(990, ENTITLEMENT, 11), 1);
        assert_eq!(shortfall(1_002, ENTITLEMENT, 1), 3);
        assert_eq!(shortfall(0, ENTITLEMENT, 101), 1);
    }

    #[test]
    fn the_burst_bounds_the_unspent_units() {
        assert_eq!(level_at(0, ENTITLEMENT), 900);
        assert_eq!(charge(0, ENTITLEMENT, 100), Some(1_000));
        assert_eq!(charge(0, ENTITLEMENT, 101), None);
    }

    #[test]
    fn positions_wrap() {
        let wrapped = Entitlement {
            position: 5,
            burst: 100,
        };
        assert_eq!(charge(u64::MAX - 4, wrapped, 10), Some(5));
        assert_eq!(charge(u64::MAX - 4, wrapped, 11), None);
        assert_eq!(level_at(u64::MAX - 200, wrapped), 5_u64.wrapping_sub(100));
    }

    #[test]
    fn an_idle_bucket_with_a_wrapped_distance_is_still_idle() {
        for behind in [
            1 << 62,
            1 << 63,
            (1 << 63) + (1 << 62),
            u64::MAX - (1 << 60),
        ] {
            let level = ENTITLEMENT.position.wrapping_sub(behind);
            assert_eq!(charge(level, ENTITLEMENT, 100), Some(1_000), "{behind}");
            assert_eq!(charge(level, ENTITLEMENT, 101), None, "{behind}");
        }
    }

    #[test]
    fn the_largest_burst_is_not_taken_for_a_wrap() {
        let largest = Entitlement {
            position: 0,
            burst: 1 << 60,
        };
        assert_eq!(
            charge(0_u64.wrapping_sub(1 << 60), largest, 1 << 60),
            Some(0)
        );
        assert_eq!(charge(0_u64.wrapping_sub(1 << 60), largest, 1 << 61), None);
    }
}
