//! The state of a member, and what it reads from ZooKeeper.

use alloc::{
    collections::{BTreeSet, VecDeque},
    vec::Vec,
};
use core::time::Duration;

use weir_model::{Incarnation, Nanos, NodeId, Policy, PolicyVersion, Term};

use super::{
    data_loss::DataLoss,
    election::Election,
    followed::FollowedLeader,
    interface::{Event, HostUpdate, MemberConfig, Output, Request},
    leader_answers::LeaderSearch,
    loans::LoanFacts,
    obstacles::RetryPause,
    policies::Policies,
    stopping::Stop,
    term_claims::TermClaims,
};
use crate::{
    candidacy::QueuePosition,
    leader::{Input, Leader},
    partitions::StrictSince,
    record::{LiveNode, MemberRecord, PolicyRecord, Roster, TermRecord},
    timing::Timing,
    trial::{Countdown, Trial},
};

/// A node's membership during one incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Membership {
    /// It is not in the roster, and wants to join.
    #[default]
    Candidate,
    /// It is in the roster.
    Member,
    /// It was in the roster, and was removed.
    Removed,
}

/// This daemon's session with ZooKeeper.
#[derive(Debug, Default)]
pub(super) struct Connection {
    /// True while a server answers.
    pub(super) is_up: bool,
    /// The latest tick at which one did.
    pub(super) up_at: Nanos,
    pub(super) registration: Option<Incarnation>,
    /// The incarnation in the host's reports. It is higher than the registration after ZooKeeper has lost data.
    pub(super) reported: Option<Incarnation>,
}

/// The hosts of the fleet, and this node's place among them.
#[derive(Debug, Default)]
pub(super) struct Hosts {
    pub(super) roster: Roster,
    pub(super) live: Vec<LiveNode>,
    /// The registered nodes that have left the roster. A removed node sends no reports.
    departed: BTreeSet<NodeId>,
    pub(super) membership: Membership,
    /// The number in the latest [`HostUpdate::RosterSize`]; 0 while this node is no member.
    roster_size: u32,
    pub(super) is_fullness_logged: bool,
    is_wait_logged: bool,
}

/// One node's part in the fleet.
///
/// A shell makes these calls:
///
/// 1. At the start: [`new`](Self::new), and then the `remember` methods with what the host has saved.
/// 2. For each change in ZooKeeper, in its order: [`set_connected`](Self::set_connected),
///    [`registered`](Self::registered), [`set_term`](Self::set_term), [`set_roster`](Self::set_roster) and the other
///    `set_` methods. Some return a [`HostUpdate`] for the host's limits.
/// 3. In each tick: [`tick`](Self::tick), which may ask for a take-over. Its result is
///    [`begin_term`](Self::begin_term) or [`take_over_failed`](Self::take_over_failed).
/// 4. For each message: [`record_leader_message`](Self::record_leader_message) if a leader has sent it, and
///    [`handle_message`](Self::handle_message) if it is for the [`Leader`] on this node. The host's own messages pass
///    through [`prepare_message`](Self::prepare_message).
/// 5. After each of these calls: [`poll_output`](Self::poll_output) until it returns `None`. The result of a write goes
///    to [`handle_answer`](Self::handle_answer).
/// 6. At the end: [`begin_stop`](Self::begin_stop), and further calls until [`may_stop`](Self::may_stop).
#[derive(Debug)]
pub struct Member {
    pub(super) config: MemberConfig,
    /// The newest content of `term` that was read from ZooKeeper.
    pub(super) term: Option<TermRecord>,
    /// The highest term that any node is known to have promised.
    pub(super) at_least: Term,
    pub(super) connection: Connection,
    pub(super) hosts: Hosts,
    pub(super) policies: Policies,
    pub(super) data_loss: DataLoss,
    pub(super) election: Election,
    pub(super) leader_search: LeaderSearch,
    pub(super) followed: FollowedLeader,
    pub(super) stop: Stop,
    /// The leader, while this node leads.
    pub(super) leader: Option<Leader>,
    pub(super) loans: LoanFacts,
    pub(super) term_claims: TermClaims,
    /// The hosts that keep slots of locks.
    lock_keepers: Option<BTreeSet<NodeId>>,
    strict_since: StrictSince,
    pub(super) outputs: VecDeque<Output>,
}

impl Member {
    /// Creates the state of a node that has read nothing yet.
    #[must_use]
    pub fn new(config: MemberConfig) -> Self {
        Self {
            election: Election::new(&config),
            config,
            term: None,
            at_least: Term(0),
            connection: Connection::default(),
            hosts: Hosts::default(),
            policies: Policies::default(),
            data_loss: DataLoss::default(),
            leader_search: LeaderSearch::default(),
            followed: FollowedLeader::default(),
            stop: Stop::default(),
            leader: None,
            loans: LoanFacts::default(),
            term_claims: TermClaims::default(),
            lock_keepers: Some(BTreeSet::new()),
            strict_since: StrictSince::UNKNOWN,
            outputs: VecDeque::new(),
        }
    }

    /// Returns the next output, oldest first.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Sets the highest term that this node had promised before its daemon restarted.
    ///
    /// Without it, a daemon that starts after ZooKeeper was restored could lead with the old term that it reads.
    /// Other restarted voters would promise that term too, while the leader of a higher one may still have a
    /// majority.
    pub fn remember_term(&mut self, term: Term) {
        self.data_loss.bare_term = Some(term);
        self.at_least = self.at_least.max(term);
    }

    /// Handles a tick. `work` is the processor time that this thread has used since the previous one.
    pub fn tick(&mut self, work: Duration, now: Nanos) {
        self.election
            .doubts_link_until
            .take_if(|until| now >= *until);
        if self.connection.is_up {
            self.connection.up_at = now;
        }
        self.search(now);
        self.repair(now);
        self.campaign(now);
        if let Some(leader) = &mut self.leader {
            leader.set_lock_keepers(self.lock_keepers.as_ref().filter(|_| self.connection.is_up));
            leader.set_strict_since(self.strict_since);
        }
        self.drive_leader(Input::Tick(work), now);
        self.record_loan_length(now);
        self.advance_trial(now);
        self.log_if_waiting();
        self.announce_roster_size();
        self.follow();
    }

    /// Records whether a ZooKeeper server answers.
    pub const fn set_connected(&mut self, is_connected: bool) {
        self.connection.is_up = is_connected;
    }

    /// Records the registration of this daemon. Returns the update for the host if a term was read before: a new
    /// incarnation counts only a term that was read on this session's connection.
    pub fn registered(&mut self, incarnation: Incarnation) -> Option<HostUpdate> {
        self.connection.registration = Some(incarnation);
        let record = self.term.as_ref()?;
        Some(self.start_incarnation(incarnation, record.term, self.lease_or_loan(record)))
    }

    /// Gives up this identity, because another host is registered under it. Grants and reservations belong to that
    /// host. When the identity is free again, everything is read from ZooKeeper as at the start. Returns `None` if
    /// this daemon was not registered.
    pub fn give_up_identity(&mut self) -> Option<HostUpdate> {
        self.connection.registration.take()?;
        self.resign("another host is registered under its identity");
        self.request(Request::Resign);
        self.hosts.membership = Membership::Candidate;
        self.follow();
        self.end_kept_shares();
        Some(HostUpdate::Member(None))
    }

    /// Tells the host that it keeps no share, since it will not join again by itself.
    fn end_kept_shares(&mut self) {
        self.hosts.roster_size = 0;
        self.outputs
            .push_back(Output::UpdateHost(HostUpdate::RosterSize(0)));
    }

    /// Returns the update for a host that has never registered, since a host at `address` has its identity. It is a copy
    /// of that one, unless that is its own address before a reboot.
    #[must_use]
    pub fn wait_for_identity(&self, address: &str) -> Option<HostUpdate> {
        (address != self.config.address).then_some(HostUpdate::RosterSize(0))
    }

    /// Handles the content of `term`.
    pub fn set_term(&mut self, record: TermRecord, now: Nanos) -> HostUpdate {
        let record = self.accept_term(record, now);
        let term = record.term;
        let is_deposed = self.leads_before(term);
        if is_deposed && record.leader != Some(self.config.node) {
            self.resign("a newer term is in force");
        }
        self.end_search(term);
        self.follow();
        self.at_least = self.at_least.max(term);
        self.election.candidacy.set_term(term, now);
        let lease = self.lease_or_loan(&record);
        match self.connection.registration {
            Some(incarnation) => self.start_incarnation(incarnation, term, lease),
            None => HostUpdate::Promise(term),
        }
    }

    /// Returns the update for a new incarnation. In a fleet that never had a leader, a voter cannot have lost a
    /// promise, so it votes at once.
    fn start_incarnation(
        &mut self,
        incarnation: Incarnation,
        term: Term,
        longest_lease: Duration,
    ) -> HostUpdate {
        self.connection.reported = self.connection.reported.max(Some(incarnation));
        HostUpdate::StartIncarnation {
            incarnation,
            term,
            abstention: match term {
                Term(0) => Duration::ZERO,
                _ => self.config.timing.abstention(longest_lease),
            },
        }
    }

    /// Handles the roster. Returns `None` while another host may own this identity and its record, and for an
    /// outdated listing: that lacks members and floors, or has ones that were removed since.
    pub fn set_roster(&mut self, roster: Roster, now: Nanos) -> Option<HostUpdate> {
        if self.data_loss.older_term.is_some() || roster.version < self.data_loss.min_roster_version
        {
            self.data_loss.older_roster = Some(roster);
            return None;
        }
        self.data_loss.older_roster = None;
        self.data_loss.min_roster_version = roster.version;
        self.data_loss.has_roster = true;
        self.data_loss.has_listing = true;
        let mut members = roster.members.iter();
        let own = members.find(|member| member.node == self.config.node);
        let own = own.cloned();
        let before = core::mem::replace(&mut self.hosts.roster, roster);
        // A lower version shows a loss of data, not a removal.
        if before.version < self.hosts.roster.version {
            self.hosts
                .departed
                .extend(before.members.iter().map(|member| member.node));
        }
        for member in &self.hosts.roster.members {
            self.hosts.departed.remove(&member.node);
        }
        self.update_awaited_nodes();
        self.drive_leader(Input::Members(self.hosts.roster.members.clone()), now);
        self.connection.registration?;
        // The leader that writes a lost roster again leaves nothing to a host that has begun a fleet meanwhile.
        let members = &self.hosts.roster.members;
        let is_new =
            |member: &MemberRecord| before.members.iter().all(|old| old.node != member.node);
        let is_replaced = || !members.is_empty() && members.iter().all(is_new);
        self.hosts.membership = match (&own, self.hosts.membership) {
            (Some(_), _) => Membership::Member,
            // It was forgotten while it was away, or ZooKeeper has lost its record.
            (None, Membership::Member) if !self.followed.is_being_removed || is_replaced() => {
                Membership::Candidate
            }
            (None, Membership::Member) => {
                self.log(Event::Removed);
                self.resign("it was removed");
                self.request(Request::Resign);
                self.end_kept_shares();
                Membership::Removed
            }
            (None, membership) => membership,
        };
        if own.is_none() {
            self.hosts.roster_size = 0;
        }
        Some(HostUpdate::Member(own))
    }

    /// Tells the host the number of members, if that has changed. The tick does this, so that it follows the update
    /// which has made the host a member.
    fn announce_roster_size(&mut self) {
        let is_member = self.hosts.membership == Membership::Member;
        let size = self.hosts.roster.members.len() as u32 * u32::from(is_member);
        if core::mem::replace(&mut self.hosts.roster_size, size) != size && is_member {
            self.outputs
                .push_back(Output::UpdateHost(HostUpdate::RosterSize(size)));
        }
    }

    /// Sets the registered daemons.
    pub fn set_live(&mut self, live: Vec<LiveNode>) {
        if let Some(leader) = &mut self.leader {
            leader.set_live(&live);
        }
        self.hosts.live = live;
        self.update_awaited_nodes();
    }

    /// Tells the leader which nodes may belong to a fleet that ZooKeeper has lost.
    pub(super) fn update_awaited_nodes(&mut self) {
        let registered = self.hosts.live.iter().map(|live| live.record.node);
        (self.hosts.departed).retain(|node| registered.clone().any(|one| one == *node));
        if let Some(leader) = &mut self.leader {
            leader.set_awaited_nodes(registered.filter(|node| !self.hosts.departed.contains(node)));
        }
    }

    /// Sets the hosts that keep slots of locks, and are not forgotten; `None` while they are unknown.
    pub fn set_lock_keepers(&mut self, keepers: Option<&BTreeSet<NodeId>>) {
        self.lock_keepers = keepers.cloned();
    }

    /// Sets the time since which strict limits need their counters. A host with their last copy is not forgotten.
    pub const fn set_strict_since(&mut self, since: StrictSince) {
        self.strict_since = since;
    }

    /// Sets the position of this node's candidacy in the queue.
    pub fn set_queue_position(&mut self, position: QueuePosition, now: Nanos) {
        let has_changed = position != self.election.candidacy.queue_position();
        self.election.candidacy.set_queue_position(position);
        if has_changed && position == QueuePosition::Lowest {
            if !self.is_removed() {
                self.election.retry = RetryPause::default();
            }
            self.campaign(now);
        }
    }

    /// Returns true if this node was removed from the fleet. It takes no part before its daemon restarts.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.hosts.membership == Membership::Removed
    }

    /// Logs once that this node waits for a place in a full roster.
    fn log_if_waiting(&mut self) {
        let members = &self.hosts.roster.members;
        let places = self.policies.active().1.fleet.max_members;
        let is_waiting = self.connection.registration.is_some()
            && self.hosts.membership == Membership::Candidate
            && self.policies.active().0 > PolicyVersion(0)
            && members.iter().all(|one| one.node != self.config.node)
            && usize::try_from(places).is_ok_and(|places| members.len() >= places);
        if is_waiting && !self.hosts.is_wait_logged {
            let runs = |node| self.hosts.live.iter().any(|live| live.record.node == node);
            let absent = members.iter().filter(|one| !runs(one.node)).count();
            self.log(Event::NoPlace { places, absent });
        }
        self.hosts.is_wait_logged = is_waiting;
    }

    /// Returns the newest term that was read from ZooKeeper.
    #[must_use]
    pub const fn term(&self) -> Option<&TermRecord> {
        self.term.as_ref()
    }

    /// Returns the leader, if it runs on this node.
    #[must_use]
    pub const fn leader(&self) -> Option<&Leader> {
        self.leader.as_ref()
    }

    /// Returns true if this node leads, or is between one of its terms and the next.
    #[must_use]
    pub const fn keeps_the_lead(&self) -> bool {
        self.leader.is_some() || self.election.unlogged_resignation.is_some()
    }

    /// Returns the times of the protocol on this node.
    #[must_use]
    pub const fn timing(&self) -> Timing {
        self.config.timing
    }

    /// Returns the members.
    #[must_use]
    pub fn members(&self) -> &[MemberRecord] {
        &self.hosts.roster.members
    }

    /// Returns the registered daemons.
    #[must_use]
    pub fn live(&self) -> &[LiveNode] {
        &self.hosts.live
    }

    /// Returns the trial of the change that waits for its confirmation.
    #[must_use]
    pub const fn trial(&self) -> Option<&Countdown> {
        self.policies.trial()
    }

    /// Sets the policy that this host saved before its daemon restarted.
    pub fn remember_policy(&mut self, version: PolicyVersion, policy: Policy) {
        self.policies.set_saved(version, policy);
    }

    /// Sets the policy that is active according to ZooKeeper.
    pub fn set_policy(&mut self, version: PolicyVersion, policy: Policy, now: Nanos) {
        self.policies.set_active(version, policy.clone(), now);
        self.resign_for_later_policy(version);
        self.drive_leader(Input::Policy(version, policy), now);
    }

    /// Sets the policy that becomes active once nodes have prepared it.
    pub fn prepare_policy(&mut self, version: PolicyVersion, policy: Policy, now: Nanos) {
        if self.policies.set_next(version, policy.clone()) {
            self.drive_leader(Input::Prepare(version, policy), now);
        }
    }

    /// Returns the version of the active policy according to ZooKeeper.
    #[must_use]
    pub fn policy_version(&self) -> PolicyVersion {
        self.policies.active().0
    }

    /// Returns the active policy according to ZooKeeper, and the next one if there is one.
    #[must_use]
    pub fn policies(&self) -> (&(PolicyVersion, Policy), Option<&(PolicyVersion, Policy)>) {
        (self.policies.active(), self.policies.next())
    }

    /// Handles the record of the active policy.
    pub fn set_policy_record(&mut self, record: PolicyRecord, now: Nanos) {
        self.policies.set_recorded(record.version);
        self.drive_leader(Input::Recorded(record), now);
    }

    /// Sets the change on trial, if there is one.
    pub fn set_trial(&mut self, trial: Option<Trial>, now: Nanos) {
        self.policies.set_trial(trial, now);
    }

    /// Requests what is due for a change on trial, if this node leads.
    fn advance_trial(&mut self, now: Nanos) {
        if self.leader.is_some()
            && self.connection.is_up
            && let Some(request) = self.policies.poll_trial(now)
        {
            self.request(request);
        }
    }

    pub(super) fn request(&mut self, request: Request) {
        self.outputs.push_back(Output::ZooKeeper(request));
    }

    pub(super) fn log(&mut self, event: Event) {
        self.outputs.push_back(Output::Log(event));
    }
}
