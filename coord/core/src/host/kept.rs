//! Rule 22, *keep*: the shares with which a host goes on after its grants, under `on_expiry = "keep"`.
//!
//! The kernel knows one amount for the time after a grant. For such a limit that is the kept share, and for the
//! protocol it stays the floor. This module translates between both, so neither the follower nor the ledger knows
//! kept shares.

use alloc::{borrow::Cow, collections::BTreeMap, vec::Vec};
use core::time::Duration;

use weir_model::{Amount, Limit, LimitId, Nanos, Policy, Units, UnitsPerSecond};

use super::{interface::Host, limits::HostLimits};
use crate::{
    carry::rescale_lease,
    follower::{Follower, Grant},
    rules::Rules,
};

/// The time after a change of policy or a join in which the first commit replaces a kept share at once. The host has
/// been in contact with the leader, and has had no traffic under that share.
const FIRST_COMMIT_TIME: Duration = Duration::from_secs(1);

/// The state of a host's kept shares. Their amounts are in the kernel alone.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct KeptShares {
    /// True if the active policy has a limit with `keep`.
    is_used: bool,
    /// The number of members for which the kernel's shares were made, or 0 if it has none; `None` if they are due.
    made_for: Option<u32>,
    /// The shares under the previous policy in the proportions of the active one, until the kernel has them.
    carried: BTreeMap<LimitId, Amount>,
    /// The end of the time in which a commit replaces a kept share at once.
    replaced_at_once_until: Nanos,
    /// The ends of the first and of the latest grant that were withheld, since commits have resumed.
    withheld: (Nanos, Nanos),
}

impl KeptShares {
    /// Returns true if a committed grant has to wait. The leader has given this host's share to others, and needs
    /// some ticks to measure its traffic and to move the share back. The wait lasts for one lease.
    fn withholds(&mut self, committed: &Grant, now: Nanos) -> bool {
        if now < self.replaced_at_once_until {
            return false;
        }
        let (first, latest) = &mut self.withheld;
        if now >= *latest {
            *first = committed.expires;
        }
        let is_withheld = now < *first;
        if is_withheld {
            *latest = committed.expires;
        }
        is_withheld
    }
}

impl HostLimits {
    /// Returns the kernel's grant of a limit as the protocol knows it: with a floor in place of a kept share.
    pub(super) fn held_of(limit: &Limit, host: &impl Host) -> Grant {
        let held = host.held(limit);
        let floor = held.floor.min(limit.floor);
        match held.expires {
            _ if !limit.is_kept() => held,
            Nanos::NEVER => Grant::floor(limit.id, floor),
            _ => Grant { floor, ..held },
        }
    }

    /// Records the number of members; 0 ends the kept shares.
    pub(super) fn set_members(&mut self, members: u32, host: &mut impl Host, now: Nanos) {
        if host.saved_members() == 0 {
            self.kept.replaced_at_once_until = now + FIRST_COMMIT_TIME;
        }
        if host.saved_members() != members {
            host.save_members(members, self.rollout.active.as_ref());
        }
        self.sync_kept_shares(host, now);
    }

    /// Returns the number of members by which budgets are divided, or 0 if this host may keep nothing.
    fn keeping_members(host: &impl Host) -> u32 {
        host.saved_members() * u32::from(!host.has_given_up())
    }

    /// Installs grants, each with its kept share. Returns those that the protocol holds afterwards, as
    /// [`Host::install`] does. Only a commit raises a kept share to the grant.
    pub(super) fn write_grants(
        &mut self,
        grants: &[Grant],
        is_commit: bool,
        host: &mut impl Host,
        now: Nanos,
    ) -> Option<Vec<Grant>> {
        let members = Self::keeping_members(host);
        if !self.kept.is_used || members == 0 {
            return host.install(grants);
        }
        let has_keys = grants.iter().any(|grant| grant.limit.is_key());
        let hot = if has_keys {
            self.hot_limits(host)
        } else {
            Vec::new()
        };
        let policy = &self.rollout.active.as_ref()?.policy;
        let (mut written, mut held) = (Vec::new(), BTreeMap::new());
        for grant in grants {
            let limit = policy
                .limit(grant.limit)
                .or_else(|| hot.iter().find(|limit| limit.id == grant.limit));
            let (in_kernel, in_protocol) = match limit.filter(|limit| limit.is_kept()) {
                None => (*grant, *grant),
                Some(limit) => {
                    let before = host.held(limit);
                    let is_renewal = is_commit && is_leased(grant, now);
                    let would_shrink =
                        !is_leased(&before, now) && grant.amount.rate < before.floor.rate;
                    if is_renewal && !(would_shrink && self.kept.withholds(grant, now)) {
                        let own = self.without_loans(limit, grant.amount, before.floor);
                        let floor = own.max(least_share(limit, members));
                        (Grant { floor, ..*grant }, *grant)
                    } else if is_renewal {
                        (
                            Grant::floor(limit.id, before.floor),
                            Grant::floor(limit.id, grant.floor),
                        )
                    } else {
                        (
                            with_share(grant, before.floor.max(grant.floor), now),
                            *grant,
                        )
                    }
                }
            };
            written.push(in_kernel);
            held.insert(grant.limit, in_protocol);
        }
        let installed = host.install(&written)?;
        Some(
            installed
                .iter()
                .filter_map(|grant| held.remove(&grant.limit))
                .collect(),
        )
    }

    /// Returns the part of a grant that no other region has lent. If that is unknown, the share `kept` does not grow.
    fn without_loans(&self, limit: &Limit, granted: Amount, kept: Amount) -> Amount {
        match self.follower.as_ref().and_then(Follower::borrowed) {
            _ if limit.portion.is_none() => granted,
            Some(borrowed) => granted.saturating_sub(Amount {
                rate: UnitsPerSecond(borrowed.of(granted.rate.0)),
                burst: Units(borrowed.of(granted.burst.0)),
            }),
            None => granted.min(kept),
        }
    }

    /// Returns the kept shares in the proportions of the next policy: a lowered budget lowers them, and a raised one
    /// leaves them as they are.
    pub(super) fn carried_shares(
        &self,
        next: &Policy,
        host: &impl Host,
        now: Nanos,
    ) -> BTreeMap<LimitId, Amount> {
        let Some(active) = self.policy().filter(|_| self.kept.is_used) else {
            return BTreeMap::new();
        };
        let limits = self.leased_limits().filter_map(|before| {
            Some((Cow::Borrowed(before), Cow::Borrowed(next.limit(before.id)?)))
        });
        let keys = host.hot_keys().into_iter();
        let keys = keys.filter_map(|key| {
            Some((
                Cow::Owned(active.policy.hot_limit(&key)?),
                Cow::Owned(next.hot_limit(&key)?),
            ))
        });
        let carry = |(before, after): (Cow<'_, Limit>, Cow<'_, Limit>)| {
            let share = Grant {
                limit: before.id,
                amount: host.held(&before).floor,
                floor: Amount::ZERO,
                expires: now + FIRST_COMMIT_TIME,
            };
            let carried = rescale_lease(&share, &before, &after, now, Rules::ALL);
            (
                before.id,
                carried.map_or(Amount::ZERO, |share| share.amount),
            )
        };
        limits
            .chain(keys)
            .filter(|(before, _)| before.is_kept())
            .map(carry)
            .collect()
    }

    /// Follows the activation of a policy, with the result of [`Self::carried_shares`].
    pub(super) fn follow_kept_limits(&mut self, carried: BTreeMap<LimitId, Amount>, now: Nanos) {
        let mut limits = self
            .policy()
            .into_iter()
            .flat_map(|active| &active.policy.limits);
        self.kept.is_used = limits.any(Limit::is_kept);
        self.kept.made_for = None;
        self.kept.carried.extend(carried);
        if self.is_member {
            self.kept.replaced_at_once_until = now + FIRST_COMMIT_TIME;
        }
    }

    /// Brings the kernel's kept shares in line with policy and membership. Returns false if one may still be too
    /// large: then nothing is acknowledged, and the next call tries again.
    pub fn sync_kept_shares(&mut self, host: &mut impl Host, now: Nanos) -> bool {
        let members = Self::keeping_members(host);
        if self.kept.made_for == Some(members)
            || (!self.kept.is_used && self.kept.carried.is_empty())
        {
            return true;
        }
        let hot = self.hot_limits(host);
        let limits = self.leased_limits().chain(&hot);
        let limits =
            limits.filter(|limit| limit.is_kept() || self.kept.carried.contains_key(&limit.id));
        let due = limits.filter_map(|limit| {
            let held = host.held(limit);
            let share = if limit.is_kept() && members > 0 {
                let last = self.kept.carried.get(&limit.id).unwrap_or(&held.floor);
                (limit.budget_for(members).min(*last)).max(least_share(limit, members))
            } else {
                held.floor.min(self.floor_of(limit, host))
            };
            (share != held.floor).then(|| with_share(&held, share, now))
        });
        let due: Vec<Grant> = due.collect();
        let is_done = due.is_empty()
            || host
                .install(&due)
                .is_some_and(|installed| installed.len() == due.len());
        if is_done {
            self.kept.made_for = Some(members);
            self.kept.carried.clear();
        }
        is_done
    }

    /// Returns the floor that takes the place of a kept share.
    fn floor_of(&self, limit: &Limit, host: &impl Host) -> Amount {
        match &self.follower {
            _ if limit.id.is_key() => limit.floor,
            Some(follower) => self
                .reserved_floor(limit, host)
                .min(follower.floor(limit.id)),
            None => self.reserved_floor(limit, host),
        }
    }
}

fn is_leased(grant: &Grant, now: Nanos) -> bool {
    now < grant.expires && grant.expires != Nanos::NEVER
}

/// Returns a grant that is followed by `share`.
fn with_share(grant: &Grant, share: Amount, now: Nanos) -> Grant {
    match is_leased(grant, now) {
        true => Grant {
            floor: share,
            ..*grant
        },
        false => Grant::floor(grant.limit, share),
    }
}

/// Returns the share that a host keeps even if it was idle. A hot key has its cold bucket or its floor instead.
fn least_share(limit: &Limit, members: u32) -> Amount {
    match limit.id.is_key() {
        true => limit.floor,
        false => limit.equal_part(members),
    }
}
