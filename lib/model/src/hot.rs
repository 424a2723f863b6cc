//! Heavy and hot keys of keyed limits.
//!
//! A key is *heavy* on a node that sees much traffic for it. It is *hot* while the leader divides a
//! budget for it between the hosts, as for an aggregate limit. Allocation, ledger and grants treat
//! a hot key as a [`Limit`] with an identity of its own, which [`Policy::hot_limit`] creates.
//!
//! On each host a key also has a *cold* bucket ([`Limit::key_amount`]), which needs no grant. The
//! limit's guarantee determines how both work together:
//!
//! - strict: the cold buckets of a key share half of the limit's budget, and a hot key has the
//!   other half. A packet passes if either bucket admits it.
//! - elastic: the grant alone decides for a hot key, on every host. The floors of all hosts add up
//!   to the limit's excess, so a host whose lease has expired continues with its part of the
//!   excess.

use alloc::format;

use serde::{Deserialize, Serialize};

use crate::{
    amount::{Amount, Units, UnitsPerSecond},
    identity::LimitId,
    policy::{Limit, Policy, Promise},
    prefix::Prefix,
};

/// Maximum number of hot keys of one limit. Beyond it only the heaviest keys are hot.
pub const MAX_HOT_KEYS_PER_LIMIT: usize = 64;
/// Maximum number of hot keys of all limits: the capacity of the kernel's table.
pub const MAX_HOT_KEYS: usize = 256;
/// Maximum number of keys of one limit in a report: the heaviest ones.
pub const MAX_HEAVY_KEYS_PER_LIMIT: usize = 64;
/// Maximum number of keys in a report.
pub const MAX_HEAVY_KEYS: usize = 1_024;

const _: () = assert!(MAX_HOT_KEYS_PER_LIMIT <= MAX_HOT_KEYS);
const _: () = assert!(MAX_HEAVY_KEYS_PER_LIMIT >= MAX_HOT_KEYS_PER_LIMIT);
const _: () = assert!(MAX_HEAVY_KEYS >= MAX_HOT_KEYS);

/// A key that has a budget of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct HotKey {
    /// The identity of its budget. It depends on the limit and the key only, not on the leader or
    /// the units.
    pub id: LimitId,
    /// The keyed limit.
    pub limit: LimitId,
    /// The source prefix, with the length of the limit's keys.
    pub key: Prefix,
}

impl HotKey {
    /// Creates the hot key for a key of a keyed limit.
    #[must_use]
    pub fn new(limit: &Limit, key: Prefix) -> Self {
        Self {
            id: LimitId::of_key(limit.id, key),
            limit: limit.id,
            key,
        }
    }
}

/// The traffic of one key of a keyed limit on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct HeavyKey {
    /// The keyed limit.
    pub limit: LimitId,
    /// The source prefix, with the length of the limit's keys.
    pub key: Prefix,
    /// The rate that arrived, in the limit's units. It has no upper bound.
    pub offered: UnitsPerSecond,
}

impl Limit {
    /// Returns true if the heavy keys of this limit are merged over a fleet with this
    /// `max_members`. In a fleet of one, the host already gives each key the whole budget.
    #[must_use]
    pub fn merges_keys(&self, max_members: u32) -> bool {
        self.per.is_some() && self.promise != Promise::Local && max_members > 1
    }

    /// Returns true if a prefix has the length of this limit's keys.
    #[must_use]
    pub fn has_key(&self, key: Prefix) -> bool {
        self.per
            .is_some_and(|per| key.length() == per.length_for(key.address()))
    }
}

impl Policy {
    /// Returns the limit that represents a hot key in allocation, ledger and grants: an aggregate
    /// limit with the units of the keyed limit, which matches no packets. `None` if the policy
    /// lacks the keyed limit, if its keys have another length, or if its keys are not merged.
    ///
    /// The budget is the most that may ever be granted. For an elastic limit that is the budget of
    /// the keyed limit, which is divided, plus the floors of all members.
    #[must_use]
    pub fn hot_limit(&self, hot: &HotKey) -> Option<Limit> {
        let members = self.fleet.max_members;
        let limit = self.limit(hot.limit)?;
        let is_valid = limit.merges_keys(members)
            && limit.has_key(hot.key)
            && HotKey::new(limit, hot.key) == *hot;
        if !is_valid {
            return None;
        }
        let (budget, floor) = match limit.promise {
            Promise::Strict => (half(limit.budget), Amount::ZERO),
            Promise::Elastic => with_floors(limit, members),
            Promise::Local => return None,
        };
        Some(Limit {
            name: format!("{}[{}]", limit.name, hot.key),
            id: hot.id,
            matches: crate::policy::Match::default(),
            per: None,
            budget,
            floor,
            ban_for: None,
            ..limit.clone()
        })
    }
}

/// Returns the half of the budget that remains beside the cold buckets. [`Limit::key_amount`]
/// rounds down too.
const fn half(budget: Amount) -> Amount {
    Amount {
        rate: UnitsPerSecond(budget.rate.0 / 2),
        burst: Units(budget.burst.0 / 2),
    }
}

/// Returns the budget and the floor of an elastic hot key. The floors are the excess: each member
/// gets a part of the rate, and the burst for one largest packet. The budget may exceed the
/// capacity of a bucket; a single grant does not.
fn with_floors(limit: &Limit, members: u32) -> (Amount, Amount) {
    let members = u64::from(members);
    let excess = limit
        .excess
        .map_or(0, |excess| excess.of(limit.budget.rate.0));
    let floor = Amount {
        rate: UnitsPerSecond(excess / members),
        burst: limit.smallest_burst,
    };
    let floors = Amount {
        rate: UnitsPerSecond(floor.rate.0 * members),
        burst: Units(floor.burst.0.saturating_mul(members)),
    };
    let budget = limit.budget.saturating_add(floors);
    let burst = budget.burst.min(Units::MAX);
    (Amount { burst, ..budget }, floor)
}
