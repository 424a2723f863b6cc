//! The state of a host's limits, and the commands of its follower.

use alloc::vec::Vec;
use core::time::Duration;

use weir_model::{
    HotKey, Incarnation, Limit, LimitId, Nanos, NodeId, Policy, PolicyDocument, PolicyVersion,
    Term,
    message::{FromNode, LimitReport, ProposalId, Report, ToNode},
};

use super::{
    interface::Host,
    kept::KeptShares,
    rollout::{PolicyRollout, RETRY_PAUSE},
    share_state::UnleasedShare,
};
use crate::{
    follower::{Command, Follower, FollowerConfig, Grant},
    member::HostUpdate,
    pace::Pace,
    record::MemberRecord,
    rules::{Mutation, Rules},
};

/// The settings of [`HostLimits`].
#[derive(Clone, Copy, Debug)]
pub struct HostConfig {
    /// The identity of the node.
    pub node: NodeId,
    /// The rules that it keeps.
    pub rules: Rules,
    /// True if the kernel continues with the limits of a member. After a reboot it does not: the host may have
    /// been removed from the roster, and its share may belong to others.
    pub continues_as_member: bool,
    /// True if the host shares its limits with no other.
    pub is_alone: bool,
}

/// See the [module](super).
#[derive(Clone, Debug, Hash)]
pub struct HostLimits {
    node: NodeId,
    pub(super) rules: Rules,
    /// `None` until the node has registered.
    pub(super) follower: Option<Follower>,
    pub(super) rollout: PolicyRollout,
    /// True if the roster lists this host. A saved membership may be outdated: until the roster confirms it, the
    /// kernel keeps what it holds.
    pub(super) is_member: bool,
    /// See [`HostConfig::is_alone`].
    pub(super) is_alone: bool,
    /// The member's entry in the roster, with its reserved floors; `None` until it was read, and for a host
    /// alone.
    pub(super) reserved: Option<MemberRecord>,
    pub(super) unleased_share: UnleasedShare,
    pub(super) kept: KeptShares,
    /// The new limits of the active policy, until the next commit.
    pub(super) unfilled: Vec<LimitId>,
    /// The requested hot keys, until the kernel has them.
    pub(super) requested_hot_keys: Option<Vec<HotKey>>,
    /// True if no hot key has a larger floor than the active policy allows.
    pub(super) are_hot_floors_lowered: bool,
    /// True if a floor was lowered, and the disk may still have the larger one.
    pub(super) has_unwritten_lower_floor: bool,
}

impl HostLimits {
    /// Continues with what the kernel holds, or with the saved policy after a reboot.
    pub fn new(
        config: HostConfig,
        saved: Option<PolicyDocument>,
        host: &mut impl Host,
        now: Nanos,
    ) -> Self {
        let mut limits = Self {
            node: config.node,
            rules: config.rules,
            follower: None,
            rollout: PolicyRollout::default(),
            is_member: false,
            is_alone: config.is_alone,
            reserved: None,
            unleased_share: UnleasedShare::new(config.continues_as_member),
            kept: KeptShares::default(),
            unfilled: Vec::new(),
            requested_hot_keys: None,
            are_hot_floors_lowered: true,
            has_unwritten_lower_floor: false,
        };
        if !config.continues_as_member {
            // Until the roster confirms it, a second start must not take the host for a member either.
            host.save_membership(false);
        }
        limits.sync_unleased_share(host);
        if let Some(saved) = saved
            && !limits.activate(&saved, host, now)
        {
            limits.rollout.failed = Some((saved, now + RETRY_PAUSE));
        }
        limits
    }

    /// Returns the protocol state of this incarnation; `None` until the node has registered.
    #[must_use]
    pub const fn follower(&self) -> Option<&Follower> {
        self.follower.as_ref()
    }

    /// Returns the active policy.
    #[must_use]
    pub const fn policy(&self) -> Option<&PolicyDocument> {
        self.rollout.active.as_ref()
    }

    /// Returns the version of the active policy; 0 if there is none.
    #[must_use]
    pub fn policy_version(&self) -> PolicyVersion {
        self.policy()
            .map_or(PolicyVersion(0), |active| active.version)
    }

    /// Returns true if the roster lists this host.
    #[must_use]
    pub const fn is_member(&self) -> bool {
        self.is_member
    }

    /// Rule 7, *restart*: an incarnation begins with its number, and with the term that was read afterwards. A
    /// restarted daemon abstains from votes for a while; one that only registers again has lost no state.
    pub fn start_incarnation(
        &mut self,
        incarnation: Incarnation,
        term: Term,
        abstention: Duration,
        host: &impl Host,
        now: Nanos,
    ) {
        if let Some(follower) = &mut self.follower {
            follower.start_incarnation(incarnation, term);
            return;
        }
        let config = FollowerConfig {
            node: self.node,
            incarnation,
            term,
            abstains_until: now + abstention,
        };
        let held = self.held(host);
        let mut follower = Follower::new(config, self.policy_version(), held, self.rules);
        follower.restore_hot_keys(host.hot_keys());
        follower.set_membership_end(host.membership_end(), host.enforced_membership_end());
        if let Some(prepared) = self.rollout.prepared() {
            follower.prepare_policy(prepared.version);
        }
        self.follower = Some(follower);
    }

    /// Applies a change that this node's [`Member`](crate::member::Member) returned.
    pub fn update(&mut self, update: HostUpdate, host: &mut impl Host, now: Nanos) {
        match update {
            HostUpdate::StartIncarnation {
                incarnation,
                term,
                abstention,
            } => {
                let term = self.newest_term(term, host);
                self.start_incarnation(incarnation, term, abstention, host, now);
            }
            HostUpdate::Promise(term) => {
                let term = self.newest_term(term, host);
                if let Some(follower) = &mut self.follower {
                    follower.promise(term);
                }
            }
            HostUpdate::ForgetTerm(term) => {
                host.reset_term(term);
                self.follower = None;
            }
            HostUpdate::Member(member) => self.set_member(member, host, now),
            HostUpdate::RosterSize(members) if self.is_member || members == 0 => {
                self.set_members(members, host, now)
            }
            HostUpdate::RosterSize(_) => {}
        }
    }

    /// Returns the term to promise.
    fn newest_term(&self, term: Term, host: &mut impl Host) -> Term {
        if self.rules.breaks(Mutation::PromiseForgotten) {
            return Term(0);
        }
        host.save_term(term)
    }

    /// Handles a leader's message. Perform the [commands](Self::poll_command) that follow.
    pub fn handle(&mut self, message: ToNode, now: Nanos) {
        if let Some(follower) = &mut self.follower {
            follower.handle(message, now);
        }
    }

    /// Sets the pace of the host's clock, which holds since `since`.
    pub fn set_pace(&mut self, pace: Pace, since: Nanos, now: Nanos) {
        if let Some(follower) = &mut self.follower {
            follower.set_pace(pace, since, now);
        }
    }

    /// Returns the next command, oldest first, for [`Self::perform`].
    pub fn poll_command(&mut self) -> Option<Command> {
        self.follower.as_mut()?.poll_command()
    }

    /// Performs a command. Returns the message that it sends to the leader.
    pub fn perform(
        &mut self,
        command: Command,
        host: &mut impl Host,
        now: Nanos,
    ) -> Option<FromNode> {
        match command {
            Command::Send(message) => return Some(message),
            Command::ActivatePolicy(version) => self.activate_prepared(version, host, now),
            Command::SetHotKeys(hot) => {
                self.requested_hot_keys = Some(hot);
                self.set_hot_keys(host);
            }
            Command::SetUnleasedShare(is_used) => {
                self.unleased_share.request(is_used);
                self.sync_unleased_share(host);
            }
            Command::SetMembershipEnd(end) => self.set_membership_end(end, host),
            Command::Install {
                grants,
                acknowledge,
            } => {
                self.install(&grants, acknowledge, host, now);
                if acknowledge.is_none() {
                    self.fill_new_limits(host);
                }
            }
        }
        None
    }

    /// Returns true if a report is due in this tick.
    pub fn begin_report(&mut self, now: Nanos) -> bool {
        let follower = self.follower.as_mut();
        follower.is_some_and(|follower| follower.begin_report(now))
    }

    /// Returns this tick's report; `None` before the node has registered.
    #[must_use]
    pub fn report(&self, now: Nanos, counters: &[LimitReport]) -> Option<Report> {
        Some(self.follower.as_ref()?.report(now, counters))
    }

    /// Installs grants, and acknowledges their proposal if the host now complies with all of it.
    pub(super) fn install(
        &mut self,
        grants: &[Grant],
        acknowledge: Option<ProposalId>,
        host: &mut impl Host,
        now: Nanos,
    ) {
        let has_keys = self.set_hot_keys(host);
        let has_settled = self.sync_unleased_share(host);
        let has_lowered = self.lower_hot_floors(host, now);
        let Some(installed) = self.write_grants(grants, acknowledge.is_none(), host, now) else {
            return self.reset_follower(host);
        };
        if let Some(follower) = &mut self.follower {
            follower.installed(&installed, None, now);
        }
        if self.is_member && !installed.iter().all(|grant| self.is_saved(grant, host)) {
            self.save_floors(host);
        }
        // Only complete proposals are acknowledged. The rest comes again with the next proposal.
        let is_all = installed.len() == grants.len() && has_keys && has_lowered && has_settled;
        let Some(position) = acknowledge.filter(|_| is_all) else {
            return;
        };
        let is_saved = self.sync_kept_shares(host, now) && self.save_lower_floors(host);
        match &mut self.follower {
            Some(follower) if is_saved => follower.installed(&[], Some(position), now),
            // One full disk must not stop the commits of other hosts.
            Some(follower) => follower.vote(position, now),
            None => {}
        }
    }

    /// Sets the kernel's hot keys, unless it has them already. Returns false if that failed.
    pub(super) fn set_hot_keys(&mut self, host: &mut impl Host) -> bool {
        self.requested_hot_keys
            .take_if(|hot| host.set_hot_keys(hot));
        self.requested_hot_keys.is_none()
    }

    /// Installs grants that no leader has sent.
    pub(super) fn install_outside_protocol(
        &mut self,
        grants: &[Grant],
        host: &mut impl Host,
        now: Nanos,
    ) {
        if !grants.is_empty() {
            self.install(grants, None, host, now);
            self.reset_follower(host);
        }
    }

    /// Initialises the protocol state from the kernel's grants.
    pub fn reset_follower(&mut self, host: &impl Host) {
        let version = self.policy_version();
        let held = self.held(host);
        if let Some(follower) = &mut self.follower {
            follower.set_policy(version, held);
        }
    }

    /// Returns the active policy's limits with leases.
    pub(super) fn leased_limits(&self) -> impl Iterator<Item = &Limit> {
        let limits = self.policy().into_iter().flat_map(|active| {
            let Policy { limits, .. } = &active.policy;
            limits
        });
        limits.filter(|limit| limit.is_leased())
    }

    /// Returns the limits that stand for the kernel's hot keys.
    pub(super) fn hot_limits(&self, host: &impl Host) -> Vec<Limit> {
        let Some(active) = self.policy() else {
            return Vec::new();
        };
        let hot = host.hot_keys();
        hot.iter()
            .filter_map(|key| active.policy.hot_limit(key))
            .collect()
    }

    /// Returns the grants of all leased limits and hot keys.
    pub(super) fn held(&self, host: &impl Host) -> Vec<Grant> {
        let hot = self.hot_limits(host);
        let limits = self.leased_limits().chain(&hot);
        limits.map(|limit| Self::held_of(limit, host)).collect()
    }
}
