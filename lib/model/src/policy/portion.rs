//! The portion that one region has of the worldwide packet limits.

use serde::{Deserialize, Serialize};

use super::{Limit, PartsPerMillion, Policy};
use crate::{
    amount::{Amount, Units, UnitsPerSecond},
    regions::Places,
};

/// The relation of a region's budget to that of the world.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LimitPortion {
    /// The region's per cent, 0 to 100.
    pub percent: u32,
    /// The budget of all regions together.
    pub whole: Amount,
}

impl Policy {
    /// Returns the policy of a region with this per cent of each worldwide limit. `self` has the whole limits.
    ///
    /// Scales and revisions stay, so a change of the portion empties no bucket.
    #[must_use]
    pub fn with_portion(self, percent: u32) -> Self {
        let limits = self
            .limits
            .into_iter()
            .map(|limit| match limit.is_worldwide {
                true => portion_of(limit, percent.min(Places::COUNT), self.fleet.max_members),
                false => limit,
            });
        Self {
            limits: limits.collect(),
            fleet: self.fleet,
        }
    }

    /// Returns the per cent that it has of its worldwide limits, in O(n); `None` if there are none.
    #[must_use]
    pub fn portion_percent(&self) -> Option<u32> {
        let limit = self.limits.iter().find(|limit| limit.is_worldwide)?;
        Some(
            limit
                .portion
                .map_or(Places::COUNT, |portion| portion.percent),
        )
    }
}

/// Returns a part of a limit, rounded down. If its burst lacks a packet for each of `max_members`, it has no floors.
/// With a written burst too small for any packet, it admits nothing.
fn portion_of(whole: Limit, percent: u32, max_members: u32) -> Limit {
    let part = PartsPerMillion(percent * 10_000);
    let part_of = |amount: Amount| Amount {
        rate: UnitsPerSecond(part.of(amount.rate.0)),
        burst: Units(part.of(amount.burst.0)),
    };
    let budget = part_of(whole.budget);
    let bursts = whole.smallest_burst.0.saturating_mul(max_members.into());
    let floor = match bursts <= budget.burst.0 && whole.floor != Amount::ZERO {
        true => part_of(whole.floor).max(Amount {
            burst: whole.smallest_burst,
            ..Amount::ZERO
        }),
        false => Amount::ZERO,
    };
    Limit {
        budget,
        default_burst: whole
            .default_burst
            .and((percent > 0).then_some(budget.burst)),
        floor,
        portion: Some(LimitPortion {
            percent,
            whole: whole.budget,
        }),
        ..whole
    }
}
