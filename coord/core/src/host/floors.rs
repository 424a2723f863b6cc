//! Membership and floors.
//!
//! The roster reserves floors for each member, and a host may use them without a leader. It saves what it
//! uses, so that it can restore its floors after a restart.
//!
//! A smaller floor is saved before it is acknowledged (rule 10, *members*). Otherwise a host that restarts
//! before the roster is written restores the former floor, and the leader gives that to other members too. A
//! larger floor may be saved late: a restart then restores too little, until the next commit.

use alloc::{collections::BTreeMap, vec::Vec};

use weir_model::{Amount, Limit, LimitId, Nanos};

use super::{
    interface::{Host, SavedFloor},
    limits::HostLimits,
};
use crate::{carry::lower_floor, follower::Grant, record::MemberRecord, rules::Mutation};

impl HostLimits {
    /// Applies this node's entry in the roster; `None` if it is not a member. Kept shares go on, since a forgotten host
    /// joins again.
    pub(super) fn set_member(
        &mut self,
        member: Option<MemberRecord>,
        host: &mut impl Host,
        now: Nanos,
    ) {
        let is_member = member.is_some();
        let is_leased = member
            .as_ref()
            .is_some_and(|one| one.membership_lease.is_some());
        if is_leased && self.reserved.is_none() && host.membership_end() == Nanos::NEVER {
            // The host has lost its state file, and the leader relies on a lease that it acknowledged before.
            self.set_membership_end(Nanos::ZERO, host);
        }
        self.reserved = member;
        self.change_membership(is_member, host, now);
        self.sync_kept_shares(host, now);
    }

    /// Changes the end in the kernel, and then on disk. A shorter lease makes neither of them later.
    pub(super) fn set_membership_end(&mut self, end: Nanos, host: &mut impl Host) {
        let is_earlier = end < host.membership_end();
        let changed = |before: Nanos| if is_earlier { before.min(end) } else { end };
        if host.enforce_membership_end(changed(host.enforced_membership_end())) {
            host.save_membership_end(changed(host.saved_membership_end()));
        }
        if let Some(follower) = &mut self.follower {
            follower.set_membership_end(host.membership_end(), host.enforced_membership_end());
        }
    }

    /// Makes a host alone the owner of its floors.
    pub fn set_alone(&mut self, host: &mut impl Host, now: Nanos) {
        self.set_members(0, host, now);
        self.change_membership(true, host, now);
    }

    fn change_membership(&mut self, is_member: bool, host: &mut impl Host, now: Nanos) {
        host.save_membership(is_member);
        self.is_member = is_member;
        self.unleased_share.set_allowed(is_member);
        self.sync_unleased_share(host);
        if is_member {
            self.ensure_floors(host, now);
        } else {
            // Without a grant, the leased bucket of an elastic key would drop everything, since no leader sends
            // grants any more.
            self.requested_hot_keys = Some(Vec::new());
            self.set_hot_keys(host);
            if let Some(follower) = &mut self.follower {
                follower.restore_hot_keys([]);
            }
            self.clear_grants(host, now);
        }
    }

    /// Restores the saved floor of a limit that holds nothing, up to the current floor of the policy: the
    /// roster reserves it for this member. New and raised floors come with a commit, once the roster has them.
    pub(super) fn ensure_floors(&mut self, host: &mut impl Host, now: Nanos) {
        let grants: Vec<Grant> = self
            .leased_limits()
            .filter(|limit| {
                let held = host.held(limit);
                held.amount == Amount::ZERO && held.floor == Amount::ZERO
            })
            .map(|limit| Grant::floor(limit.id, self.reserved_floor(limit, host)))
            .filter(|grant| grant.floor != Amount::ZERO)
            .collect();
        self.install_outside_protocol(&grants, host, now);
        self.save_floors(host);
    }

    /// Returns the saved floor, but at most the reserved one: the host may have given up the rest since.
    pub(super) fn reserved_floor(&self, limit: &Limit, host: &impl Host) -> Amount {
        let saved = saved_floor(limit, host);
        match &self.reserved {
            Some(member) => saved.min(member.floor(limit)),
            None => saved,
        }
    }

    /// Removes all grants and floors of a host that is not a member.
    fn clear_grants(&mut self, host: &mut impl Host, now: Nanos) {
        let grants: Vec<Grant> = self
            .held(host)
            .into_iter()
            .filter(|held| held.amount != Amount::ZERO || held.floor != Amount::ZERO)
            .map(|held| Grant {
                amount: Amount::ZERO,
                floor: Amount::ZERO,
                expires: Nanos::ZERO,
                ..held
            })
            .collect();
        self.install_outside_protocol(&grants, host, now);
        self.replace_saved_floors(BTreeMap::new(), host);
    }

    pub(super) fn save_floors(&mut self, host: &mut impl Host) {
        let floors = self.leased_limits().map(|limit| {
            let floor = SavedFloor {
                cost: limit.cost,
                scale: limit.scale,
                amount: Self::held_of(limit, host).floor,
            };
            (limit.id, floor)
        });
        let floors = floors.collect();
        self.replace_saved_floors(floors, host);
    }

    fn replace_saved_floors(
        &mut self,
        floors: BTreeMap<LimitId, SavedFloor>,
        host: &mut impl Host,
    ) {
        let mut before = host.saved_floors().iter();
        let is_lowered = before.any(|(limit, floor)| !floor.fits(floors.get(limit)));
        let is_written = host.save_floors(floors);
        self.has_unwritten_lower_floor =
            !is_written && (is_lowered || self.has_unwritten_lower_floor);
    }

    /// Saves the floors if a restart could restore more than the kernel holds. Returns false if it still could:
    /// then the host only votes, and the next proposal tries again.
    pub(super) fn save_lower_floors(&mut self, host: &mut impl Host) -> bool {
        let Some(follower) = &self.follower else {
            return true;
        };
        if self.rules.breaks(Mutation::FloorsUnsaved) {
            return true;
        }
        let is_lowered = self
            .leased_limits()
            .any(|limit| !saved_floor(limit, host).fits(follower.floor(limit.id)));
        if is_lowered || self.has_unwritten_lower_floor {
            self.save_floors(host);
        }
        !self.has_unwritten_lower_floor
    }

    /// Returns true if the floor of a grant is saved. Only the kernel has the floors of hot keys.
    pub(super) fn is_saved(&self, grant: &Grant, host: &impl Host) -> bool {
        let saved = host.saved_floors().get(&grant.limit);
        let is_limit = |limit| {
            self.policy()
                .is_some_and(|active| active.policy.limit(limit).is_some())
        };
        saved.is_some_and(|floor| floor.amount == grant.floor) || !is_limit(grant.limit)
    }

    /// Lowers the floors of hot keys to those of the active policy. Returns false if one may still be larger:
    /// then nothing is acknowledged, and the next proposal tries again.
    pub(super) fn lower_hot_floors(&mut self, host: &mut impl Host, now: Nanos) -> bool {
        if !self.are_hot_floors_lowered {
            let limits = self.hot_limits(host);
            let grants: Vec<Grant> = limits
                .iter()
                .filter_map(|limit| lower_floor(&Self::held_of(limit, host), limit, now))
                .collect();
            let installed = host.install(&grants).unwrap_or_default();
            self.are_hot_floors_lowered = installed.len() == grants.len();
            if let Some(follower) = &mut self.follower {
                follower.installed(&installed, None, now);
            }
        }
        self.are_hot_floors_lowered
    }
}

/// Returns the saved floor of a limit in its current units, at most the policy's. A new or larger floor comes
/// with a commit, after the roster has reserved it.
fn saved_floor(limit: &Limit, host: &impl Host) -> Amount {
    match host.saved_floors().get(&limit.id) {
        Some(floor) if floor.cost == limit.cost => floor
            .amount
            .rescaled_down(floor.scale, limit.scale)
            .min(limit.floor),
        _ => Amount::ZERO,
    }
}
