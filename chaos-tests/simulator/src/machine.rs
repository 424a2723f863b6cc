//! The kernel and the disk of a host, which outlive its daemon.

use std::collections::BTreeMap;

use weir_coord_core::{
    follower::Grant,
    host::{self, FirstGrant, Preparation, SavedFloor},
    member::Memory,
};
use weir_model::{Amount, FirstTokens, HotKey, Limit, LimitId, Nanos, PolicyDocument, Term};

use crate::{
    disk::Disk,
    host_keys::{Counters, HostKeys},
    kernel::Kernel,
};

/// The kernel and the disk of a host.
#[derive(Debug)]
pub struct Machine {
    /// Value of the host's clock at the latest event.
    pub now: Nanos,
    /// Buckets. Those of hot keys stand beside those of limits.
    pub kernel: Kernel,
    /// State of keyed limits.
    pub keys: HostKeys,
    /// Active policy.
    pub active: PolicyDocument,
    /// True if the kernel admits strict keys from the host's unleased share.
    has_unleased_share: bool,
    /// End of the membership lease in the kernel.
    membership_end: Nanos,
    /// True if no daemon has run since the last boot.
    has_rebooted: bool,
    /// End of a time without free memory, on the host's clock.
    pub out_of_memory_until: Nanos,
    /// Saved state.
    pub disk: Disk,
    /// Saved policy before the latest change.
    former: Option<PolicyDocument>,
}

impl Machine {
    /// Returns a machine that has never run a daemon.
    #[must_use]
    pub fn new(policy: PolicyDocument) -> Self {
        Self {
            now: Nanos::ZERO,
            kernel: Kernel::default(),
            keys: HostKeys::default(),
            active: policy.clone(),
            has_unleased_share: false,
            membership_end: Nanos::NEVER,
            has_rebooted: true,
            out_of_memory_until: Nanos::ZERO,
            disk: Disk::new(Some(policy)),
            former: None,
        }
    }

    /// Returns whether the host was a member when it last read the roster.
    #[must_use]
    pub const fn is_member(&self) -> bool {
        self.disk.state().is_member
    }

    /// Returns the saved policy and the newest term that the host has read.
    #[must_use]
    pub const fn saved(&self) -> (Option<&PolicyDocument>, Term) {
        let state = self.disk.state();
        (state.policy.as_ref(), state.term)
    }

    /// Returns the saved records of ZooKeeper.
    #[must_use]
    pub const fn memory(&self) -> Option<&Memory> {
        self.disk.state().memory.as_ref()
    }

    /// Saves the newest records of ZooKeeper.
    pub fn save_memory(&mut self, memory: Memory) {
        if self.memory() != Some(&memory) {
            self.disk.save(self.now, |state| {
                state.term = state.term.max(memory.term.term);
                state.memory = Some(memory);
            });
        }
    }

    /// Returns whether the kernel continues with the limits of a member, and records that a daemon runs.
    pub fn start_daemon(&mut self) -> bool {
        self.disk.open(self.has_rebooted);
        if std::mem::take(&mut self.has_rebooted) {
            self.membership_end = self.disk.state().membership_end;
        }
        self.is_member()
    }

    /// Returns true if a limit admits nothing, since the membership lease has ended.
    #[must_use]
    pub fn is_closed(&self, limit: &Limit, now: Nanos) -> bool {
        now >= self.membership_end && limit.needs_membership()
    }

    /// Returns the amount of a leased limit that the kernel may spend.
    #[must_use]
    pub fn effective(&self, limit: &Limit, now: Nanos) -> Amount {
        let grant = self.kernel.grant(limit.id);
        let grant = grant.filter(|_| !self.is_closed(limit, now));
        grant.map_or(Amount::ZERO, |grant| grant.effective(now))
    }

    /// Returns true if the kernel goes on with a kept share of a limit.
    #[must_use]
    pub fn is_on_kept_share(&self, limit: &Limit, now: Nanos) -> bool {
        limit.is_kept()
            && self
                .kernel
                .grant(limit.id)
                .is_some_and(|grant| grant.expires <= now || grant.expires == Nanos::NEVER)
    }

    /// Returns the part of [`Self::effective`] for which a leader accounts. Kept shares lie outside I1.
    #[must_use]
    pub fn accounted(&self, limit: &Limit, now: Nanos) -> Amount {
        match self.is_on_kept_share(limit, now) {
            true => Amount::ZERO,
            false => self.effective(limit, now),
        }
    }

    /// Loses everything that is not on disk.
    pub fn lose_power(&mut self) {
        self.kernel.clear();
        self.keys = HostKeys::default();
        self.has_unleased_share = false;
        self.has_rebooted = true;
        self.end_shortage();
    }

    /// Frees memory and disk space.
    pub const fn end_shortage(&mut self) {
        self.out_of_memory_until = Nanos::ZERO;
        self.disk.free();
    }

    fn replace_hot_keys(&mut self, hot: &[HotKey]) {
        let hot: BTreeMap<LimitId, HotKey> = hot.iter().map(|key| (key.id, *key)).collect();
        let before = std::mem::replace(&mut self.keys.hot, hot);
        for id in before.keys() {
            if !self.keys.hot.contains_key(id) {
                self.kernel.remove(*id);
                self.keys.counters.remove(id);
            }
        }
        for id in self.keys.hot.keys() {
            if !before.contains_key(id) {
                self.kernel.renew(*id, self.now);
                self.keys.counters.insert(*id, Counters::default());
            }
        }
    }

    fn install_all(&mut self, grants: &[Grant]) -> Vec<Grant> {
        let mut installed = grants.to_vec();
        // A key that is not hot on this host has no bucket.
        installed.retain(|grant| {
            self.kernel.grant(grant.limit).is_some() && self.kernel.install(*grant, self.now)
        });
        installed
    }

    /// Returns true if neither memory nor disk space is short.
    #[must_use]
    pub fn has_resources(&self) -> bool {
        !self.is_out_of_memory() && !self.disk.is_full(self.now)
    }

    fn is_out_of_memory(&self) -> bool {
        self.now < self.out_of_memory_until
    }

    fn start_bucket(&mut self, limit: &Limit, first: Option<&FirstGrant>) {
        let before = self.active.policy.limit(limit.id);
        let unspent = self.kernel.unspent(limit.id, self.now);
        let unspent = before.map_or(0, |before| before.scale.convert(unspent, limit.scale));
        self.kernel.renew(limit.id, self.now);
        if let Some(FirstGrant { grant, tokens }) = first
            && self.kernel.install(*grant, self.now)
        {
            let units = match tokens {
                FirstTokens::Full => u64::MAX,
                FirstTokens::Copied | FirstTokens::Moved => unspent,
            };
            self.kernel.add(limit.id, units, self.now);
        }
    }

    fn has_bucket(&self, limit: &Limit) -> bool {
        let before = self.active.policy.limit(limit.id);
        before.is_some_and(|before| before.revision == limit.revision)
            && self.kernel.grant(limit.id).is_some()
    }
}

impl host::Host for Machine {
    fn held(&self, limit: &Limit) -> Grant {
        let held = self.kernel.grant(limit.id);
        held.unwrap_or(Grant::floor(limit.id, Amount::ZERO))
    }

    fn install(&mut self, grants: &[Grant]) -> Option<Vec<Grant>> {
        if self.is_out_of_memory() {
            // Some grants may be installed before the kernel fails.
            self.install_all(&grants[..grants.len() / 2]);
            return None;
        }
        Some(self.install_all(grants))
    }

    fn fill(&mut self, limits: &[LimitId]) {
        for limit in limits {
            self.kernel.add(*limit, u64::MAX, self.now);
        }
    }

    fn hot_keys(&self) -> Vec<HotKey> {
        self.keys.hot.values().copied().collect()
    }

    fn set_hot_keys(&mut self, hot: &[HotKey]) -> bool {
        if !self.is_out_of_memory() {
            self.replace_hot_keys(hot);
        }
        !self.is_out_of_memory()
    }

    fn has_unleased_share(&self) -> bool {
        self.has_unleased_share
    }

    fn set_unleased_share(&mut self, has_share: bool, _: Option<&PolicyDocument>) -> bool {
        if !self.is_out_of_memory() {
            self.has_unleased_share = has_share;
        }
        !self.is_out_of_memory()
    }

    fn prepare(&mut self, _: &PolicyDocument) -> Preparation {
        if self.is_out_of_memory() || self.disk.is_full(self.now) {
            Preparation::Postponed
        } else {
            Preparation::Done
        }
    }

    /// A limit with other units gets a new bucket. A hot key with other units becomes hot again with its next
    /// grant.
    fn activate(&mut self, next: &PolicyDocument, first: &[FirstGrant]) -> bool {
        let limits = &next.policy.limits;
        for limit in limits.iter().filter(|limit| limit.is_leased()) {
            if !self.has_bucket(limit) {
                self.start_bucket(limit, first.iter().find(|one| one.grant.limit == limit.id));
            }
        }
        let revision = |document: &PolicyDocument, limit| {
            let limit = document.policy.limit(limit);
            limit.map(|limit| limit.revision)
        };
        let is_same = |limit| revision(&self.active, limit) == revision(next, limit);
        let hot = self.keys.hot.values().copied();
        let hot: Vec<HotKey> = hot.filter(|key| is_same(key.limit)).collect();
        self.active = next.clone();
        self.replace_hot_keys(&hot);
        true
    }

    fn save_policy(&mut self, policy: &PolicyDocument) -> bool {
        self.disk.try_save(self.now, |state| {
            self.former = state.policy.replace(policy.clone());
        })
    }

    fn restore_saved_policy(&mut self) {
        let former = self.former.clone();
        self.disk.save(self.now, |state| state.policy = former);
    }

    fn save_term(&mut self, term: Term) -> Term {
        if term > self.disk.state().term {
            self.disk.save(self.now, |state| state.term = term);
        }
        self.disk.state().term
    }

    fn reset_term(&mut self, term: Term) {
        self.disk.save(self.now, |state| state.term = term);
    }

    fn save_membership(&mut self, is_member: bool) {
        if is_member != self.is_member() {
            self.disk
                .save(self.now, |state| state.is_member = is_member);
        }
    }

    fn saved_members(&self) -> u32 {
        self.disk.state().members
    }

    fn save_members(&mut self, members: u32, _: Option<&PolicyDocument>) {
        self.disk.save(self.now, |state| state.members = members);
    }

    fn saved_membership_end(&self) -> Nanos {
        self.disk.state().membership_end
    }

    fn save_membership_end(&mut self, end: Nanos) {
        self.disk
            .try_save(self.now, |state| state.membership_end = end);
    }

    fn enforced_membership_end(&self) -> Nanos {
        self.membership_end
    }

    fn enforce_membership_end(&mut self, end: Nanos) -> bool {
        if self.is_out_of_memory() {
            return false;
        }
        self.membership_end = end;
        true
    }

    fn saved_floors(&self) -> &BTreeMap<LimitId, SavedFloor> {
        &self.disk.state().floors
    }

    fn save_floors(&mut self, floors: BTreeMap<LimitId, SavedFloor>) -> bool {
        if floors != self.disk.state().floors {
            self.disk.save(self.now, |state| state.floors = floors);
        }
        self.disk.is_current()
    }

    fn has_given_up(&self) -> bool {
        self.disk.state().has_given_up
    }

    fn save_given_up(&mut self, has_given_up: bool) -> bool {
        has_given_up == self.has_given_up()
            || self
                .disk
                .try_save(self.now, |state| state.has_given_up = has_given_up)
    }
}
