//! Limits and policies of every simulated fleet.

use std::time::Duration;

use weir_model::{
    Amount, Limit, Policy, PolicyDocument, PolicyVersion, Revision, Scale, Units, UnitsPerSecond,
    policy::{FleetSettings, OnExpiry, PartsPerMillion, Promise},
};

use crate::{
    keyed_limits::with_keys,
    limit::{FINEST, SCALE, limit},
};

/// Successive policies of a fleet: the same limits with different budgets, floors and units.
#[derive(Clone, Debug, Default)]
pub struct Policies(Vec<PolicyDocument>);

/// Properties of one policy, relative to the first.
struct PolicySettings {
    /// Budgets, in thousandths.
    budget: u64,
    /// Floors of all members together, in thousandths of the rate.
    floors: u64,
    scale: Scale,
    /// `forget_after` in seconds, or 0 for none. Real fleets have more, but runs are short.
    forget_after_s: u64,
}

/// Budgets, floors and `forget_after` rise and fall more than once.
const POLICY_SETTINGS: [PolicySettings; 7] = [
    settings(1_000, 10, SCALE, 0),
    settings(1_000, 200, SCALE, 8),
    settings(500, 30, SCALE, 4),
    settings(1_500, 0, FINEST, 0),
    settings(1_500, 120, FINEST, 6),
    settings(300, 300, FINEST, 20),
    settings(900, 5, SCALE, 4),
];

const fn settings(budget: u64, floors: u64, scale: Scale, forget_after_s: u64) -> PolicySettings {
    PolicySettings {
        budget,
        floors,
        scale,
        forget_after_s,
    }
}

impl Policies {
    /// Returns the policies for `hosts` hosts. With `keys` they have an elastic limit and keyed limits, which
    /// leave `spares` hosts without room: in the first policy only, or in all.
    #[must_use]
    pub fn new(hosts: usize, slow: bool, keys: bool, spares: usize, has_room_later: bool) -> Self {
        let narrow = if slow { (1, 2) } else { (50, 2) };
        let chapters = POLICY_SETTINGS.iter();
        let policies = chapters.map(|settings| policy(hosts, narrow, settings, keys));
        let with_keys = |(number, policy): (usize, Policy)| {
            let has_room = number > 0 && has_room_later;
            let places = if has_room { hosts } else { hosts - spares };
            if keys {
                with_keys(policy, hosts - spares, places)
            } else {
                policy
            }
        };
        let policies = policies.enumerate().map(with_keys);
        let documents = policies.zip(1..).map(|(policy, version)| PolicyDocument {
            version: PolicyVersion(version),
            text: "".into(),
            policy,
        });
        Self(documents.collect())
    }

    /// Gives the first limit of every policy `on_expiry = "keep"`.
    pub fn keep_first_limit(&mut self) {
        for document in &mut self.0 {
            let mut limits = document.policy.limits.to_vec();
            limits[0].on_expiry = OnExpiry::Keep;
            document.policy.limits = limits.into();
        }
    }

    /// Returns a policy as a region has it, if all its limits are worldwide.
    #[must_use]
    pub fn portion_of(&self, version: PolicyVersion, percent: u32) -> Policy {
        let mut policy = self.of(version).clone();
        let limits = policy.limits.into_iter().map(|limit| Limit {
            is_worldwide: true,
            ..limit
        });
        policy.limits = limits.collect();
        policy.with_portion(percent)
    }

    /// Adds a policy under the next version.
    pub fn push(&mut self, policy: Policy) {
        self.0.push(PolicyDocument {
            version: PolicyVersion(self.last().0 + 1),
            text: "".into(),
            policy,
        });
    }

    /// Returns one policy with one limit that prefers known sources. It has the default burst, and floors of 2 %
    /// in all.
    #[must_use]
    pub fn preferring(hosts: usize, rate: u64) -> Self {
        let floor = Amount {
            rate: UnitsPerSecond((rate << SCALE.fraction_bits) / 50 / hosts as u64),
            burst: Units(1 << SCALE.fraction_bits),
        };
        let limit = Limit {
            prefers_known: true,
            ..limit("known", rate, rate / 10, floor)
        };
        let policy = Policy {
            fleet: FleetSettings {
                max_members: u32::try_from(hosts).unwrap_or(u32::MAX),
                ..FleetSettings::default()
            },
            limits: vec![limit].into(),
        };
        Self(vec![PolicyDocument {
            version: PolicyVersion(1),
            text: "".into(),
            policy,
        }])
    }

    /// Returns the leased limits of a policy, which come first.
    #[must_use]
    pub fn leased(&self, version: PolicyVersion) -> &[Limit] {
        let limits = &self.of(version).limits;
        let count = limits.iter().filter(|limit| limit.is_leased()).count();
        &limits[..count]
    }

    /// Returns a policy.
    #[must_use]
    pub fn of(&self, version: PolicyVersion) -> &Policy {
        &self.document(version).policy
    }

    /// Returns a policy with its version.
    #[must_use]
    pub fn document(&self, version: PolicyVersion) -> &PolicyDocument {
        &self.0[version.0 as usize - 1]
    }

    /// Returns the version of the last policy.
    #[must_use]
    pub fn last(&self) -> PolicyVersion {
        PolicyVersion(self.0.len() as u64)
    }

    /// Returns the budget of one limit under a policy, in the finest units.
    #[must_use]
    pub fn budget(&self, version: PolicyVersion, limit: usize) -> Amount {
        let limit = &self.of(version).limits[limit];
        limit.budget.rescaled_up(limit.scale, FINEST)
    }
}

/// Returns a policy with three limits: one with floors, one that closes without a grant, and one at which
/// hosts take turns.
fn policy(hosts: usize, narrow: (u64, u64), settings: &PolicySettings, keys: bool) -> Policy {
    let members = (hosts as u64 + 8).next_power_of_two();
    let wide = 1_000 * hosts as u64;
    let floor = Amount {
        rate: UnitsPerSecond((wide << SCALE.fraction_bits) * settings.floors / 1_000 / members),
        burst: Units(if settings.floors == 0 {
            0
        } else {
            1 << SCALE.fraction_bits
        }),
    };
    let closed = Limit {
        on_expiry: OnExpiry::Closed,
        ..limit("shut", 300 * hosts as u64, 4 * members, Amount::ZERO)
    };
    let mut limits = vec![
        limit("wide", wide, 20 * members, floor),
        closed,
        limit("narrow", narrow.0, narrow.1, Amount::ZERO),
    ];
    if keys {
        limits.push(elastic(hosts as u64, 4 * members, floor));
    }
    let limits = limits.into_iter().map(|limit| {
        let to = settings.scale;
        let part = |amount: Amount| Amount {
            rate: UnitsPerSecond(amount.rate.0 * settings.budget / 1_000),
            burst: Units(amount.burst.0 * settings.budget.max(500) / 1_000),
        };
        let single = Amount {
            burst: limit.smallest_burst,
            ..Amount::ZERO
        };
        Limit {
            budget: part(limit.budget).rescaled_down(SCALE, to),
            floor: Amount {
                rate: part(limit.floor).rate,
                ..limit.floor
            }
            .rescaled_down(SCALE, to),
            smallest_burst: single.rescaled_up(SCALE, to).burst,
            revision: Revision(u32::from(to.fraction_bits)),
            scale: to,
            ..limit
        }
    });
    Policy {
        fleet: FleetSettings {
            max_members: u32::try_from(members).unwrap_or(u32::MAX),
            forget_after: (settings.forget_after_s > 0)
                .then(|| Duration::from_secs(settings.forget_after_s)),
            ..FleetSettings::default()
        },
        limits: limits.collect(),
    }
}

/// Returns an elastic limit of 1,000 tokens a second for each host, with a tenth of that as excess.
fn elastic(hosts: u64, burst: u64, floor: Amount) -> Limit {
    let strict = limit("lent", 1_000 * hosts, burst + 100 * hosts, floor);
    Limit {
        promise: Promise::Elastic,
        excess: Some(PartsPerMillion(100_000)),
        ..strict
    }
}
