//! The kernel and the saved state of a host.

use alloc::{collections::BTreeMap, vec::Vec};

use serde::{Deserialize, Serialize};
use weir_model::{
    Amount, Cost, FirstTokens, HotKey, Limit, LimitId, Nanos, PolicyDocument, Scale, Term,
};

use crate::follower::Grant;

/// The floor of a limit, as a host saves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SavedFloor {
    /// The meaning of a token: a packet, a connection or a bit.
    pub cost: Cost,
    /// The unit of `amount`.
    pub scale: Scale,
    /// The floor's rate and burst.
    pub amount: Amount,
}

impl SavedFloor {
    /// Returns true if this floor is at most `other`; `None` stands for no floor.
    pub(super) fn fits(&self, other: Option<&Self>) -> bool {
        match other {
            Some(other) if other.cost == self.cost => {
                let amount = self.amount.rescaled_up(self.scale, other.scale);
                amount.fits(other.amount)
            }
            _ => self.amount == Amount::ZERO,
        }
    }
}

/// The result of [`Host::prepare`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preparation {
    /// The policy can be activated from one packet to the next.
    Done,
    /// The host lacks space to save it, or has not read its lists yet. Try again later.
    Postponed,
    /// The kernel refused the policy.
    Refused,
}

/// The grant and the tokens with which a limit's new bucket begins, before any packet reaches it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FirstGrant {
    /// The grant.
    pub grant: Grant,
    /// The tokens, up to the grant's burst.
    pub tokens: FirstTokens,
}

/// The kernel and the saved state of a host. Failures are reported by the implementation.
///
/// The saved state is written as a whole. A term, a membership or floors that could not be written count as
/// saved until the daemon stops, and reach the disk with the next write that succeeds.
pub trait Host {
    /// Returns the kernel's grant for a limit. If it cannot be read, returns the whole budget, so that
    /// every new grant is installed.
    fn held(&self, limit: &Limit) -> Grant;

    /// Installs grants, and returns those that the kernel accepted; `None` if that is unknown.
    fn install(&mut self, grants: &[Grant]) -> Option<Vec<Grant>>;

    /// Returns the kernel's hot keys.
    fn hot_keys(&self) -> Vec<HotKey>;

    /// Replaces the kernel's hot keys. A new one has an empty bucket without a grant. Returns false if that
    /// failed.
    fn set_hot_keys(&mut self, hot: &[HotKey]) -> bool;

    /// Returns true if the kernel admits keys of strict limits from this host's unleased share.
    fn has_unleased_share(&self) -> bool;

    /// Changes [`Host::has_unleased_share`], also for the active policy. Returns false if that failed.
    fn set_unleased_share(&mut self, has_share: bool, active: Option<&PolicyDocument>) -> bool;

    /// Writes a policy beside the active one.
    fn prepare(&mut self, next: &PolicyDocument) -> Preparation;

    /// Activates a policy, prepared or not. Limits that the active policy has too, in the same revision, keep
    /// their buckets and grants. The others begin as `first` says, or else empty and without a grant. Returns false
    /// if the former policy stays active.
    fn activate(&mut self, policy: &PolicyDocument, first: &[FirstGrant]) -> bool;

    /// Fills the buckets of these limits up to the bursts of their grants.
    fn fill(&mut self, limits: &[LimitId]);

    /// Saves the policy that is about to become active. Returns false if that failed.
    fn save_policy(&mut self, policy: &PolicyDocument) -> bool;

    /// Saves the former policy again, since the latest one could not be activated.
    fn restore_saved_policy(&mut self);

    /// Saves a term that ZooKeeper reported. Returns the newest one that it ever reported to this node, since
    /// ZooKeeper may have been restored from an old backup.
    fn save_term(&mut self, term: Term) -> Term;

    /// Saves a term that may be lower than the saved one.
    fn reset_term(&mut self, term: Term);

    /// Saves whether this host is a member. A reboot resets the saved value, even if this call then fails.
    fn save_membership(&mut self, is_member: bool);

    /// Returns the saved number of members, by which kept shares divide a budget; 0 if this host is no member. A
    /// reboot does not reset it.
    fn saved_members(&self) -> u32;

    /// Saves that number. With 0 it also loads `active` again, which ends the kept shares of keyed limits.
    fn save_members(&mut self, members: u32, active: Option<&PolicyDocument>);

    /// Returns the saved end of the membership lease. A reboot ends the lease, unless its end is [`Nanos::NEVER`].
    fn saved_membership_end(&self) -> Nanos;

    /// Saves that end. A failure shows in the saved value.
    fn save_membership_end(&mut self, end: Nanos);

    /// Returns the end that the kernel enforces. It is before the saved one after a failed write, or the loss of the
    /// state file.
    fn enforced_membership_end(&self) -> Nanos;

    /// Changes the end in the kernel. Returns false if that fails.
    fn enforce_membership_end(&mut self, end: Nanos) -> bool;

    /// Returns the later one of both ends.
    fn membership_end(&self) -> Nanos {
        self.enforced_membership_end()
            .max(self.saved_membership_end())
    }

    /// Returns the saved floors.
    fn saved_floors(&self) -> &BTreeMap<LimitId, SavedFloor>;

    /// Saves the floors, if they have changed. Returns false if the disk may still have earlier ones.
    fn save_floors(&mut self, floors: BTreeMap<LimitId, SavedFloor>) -> bool;

    /// Returns true if this host gave up its unleased share, and has not received a grant since.
    fn has_given_up(&self) -> bool;

    /// Saves the value of [`Host::has_given_up`]. Returns false if that failed.
    fn save_given_up(&mut self, has_given_up: bool) -> bool;
}
