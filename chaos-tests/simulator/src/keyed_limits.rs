//! Keyed limits of policies.

use weir_model::{
    Amount, Limit, Policy, Revision, Scale, Units, UnitsPerSecond,
    policy::{Key, PartsPerMillion, Promise},
};

use crate::limit::{SCALE, amount, limit};

/// Tolerated excess of keys that only grants limit.
const EXCESS: PartsPerMillion = PartsPerMillion(100_000);

/// Returns keyed limits for a fleet of `hosts` with room for `places` members, in the units of `scale`.
#[must_use]
pub fn keyed_limits(hosts: usize, places: usize, scale: Scale) -> Vec<Limit> {
    let members = hosts as u64;
    let keyed = |name: &str, rate: u64, burst: u64, promise: Promise| {
        let budget = amount(rate, burst).rescaled_up(SCALE, scale);
        let parts = if promise == Promise::Strict {
            2 * places as u64
        } else {
            1
        };
        let cold = Amount {
            rate: UnitsPerSecond(budget.rate.0 / parts),
            burst: Units(budget.burst.0 / parts),
        };
        Limit {
            per: Some(Key::default()),
            promise,
            excess: (promise == Promise::Elastic).then_some(EXCESS),
            scale,
            revision: Revision(u32::from(scale.fraction_bits)),
            budget,
            smallest_burst: Units(1 << scale.fraction_bits),
            ..limit(name, rate, burst, cold)
        }
    };
    vec![
        keyed("sources", 100 * members, 8 * members, Promise::Strict),
        keyed("clients", 1_000, 50, Promise::Elastic),
    ]
}

/// Adds keyed limits for `hosts` hosts to a policy, in the same units and with room for `places` members.
#[must_use]
pub fn with_keys(policy: Policy, hosts: usize, places: usize) -> Policy {
    let scale = policy.limits.first().map_or(SCALE, |limit| limit.scale);
    let limits = policy
        .limits
        .into_iter()
        .chain(keyed_limits(hosts, places, scale));
    let mut fleet = policy.fleet;
    // If the fleet is full, hosts give each key the whole unleased half.
    fleet.max_members = u32::try_from(places).unwrap_or(u32::MAX);
    Policy {
        fleet,
        limits: limits.collect(),
    }
}
