//! Leading: passes inputs to the protocol's leader, and its commands to the shell.

use alloc::vec::Vec;
use core::time::Duration;

use weir_model::{Nanos, NodeId, Term, message::FromNode, regions::Portion};

use super::{
    interface::{Event, Inherited, Output, Request},
    state::Member,
};
use crate::{
    leader::{Command, Input, Leader, StepDown, TermStart},
    record::{MemberRecord, StoreOutcome, TermRecord},
};

/// The time between two resignations for a bad link. If all links are bad, no other leader does better.
const RESIGNATION_PAUSE: Duration = Duration::from_secs(60);
/// The leases after such a resignation in which the next leader needs less evidence against this host.
const LEASES_OF_DOUBT: u32 = 4;
/// The leases without ZooKeeper after which a leader stays despite a bad link, since another node may be unable to take
/// over. A shorter loss may be due to that link.
const LEASES_WITHOUT_ZOOKEEPER: u32 = 3;

impl Member {
    /// Starts to lead the term of `record`, which ZooKeeper has confirmed. Does nothing if this node has lost its
    /// identity since it asked for the term, has already read a later term, or if ZooKeeper has lost data since the write.
    pub fn begin_term(&mut self, record: TermRecord, inherited: Inherited, now: Nanos) {
        let is_overtaken = self
            .term
            .as_ref()
            .is_some_and(|known| record.is_behind(known));
        // Rule 20, *repair*: this leader would write the outdated roster again as the newest one.
        let is_outdated = inherited.roster.version < record.roster_version;
        if self.connection.registration.is_none() || is_overtaken || is_outdated {
            return self.give_up_take_over();
        }
        self.election.is_taking_over = false;
        self.election.unlogged_resignation = None;
        let Inherited {
            roster,
            in_force,
            partitions,
        } = inherited;
        self.at_least = self.at_least.max(record.term);
        self.election.candidacy.set_term(record.term, now);
        self.term_claims.clear();
        self.election.retry = Default::default();
        self.data_loss.older_roster = None;
        if self
            .term
            .as_ref()
            .is_none_or(|known| known.term < record.term)
        {
            // ZooKeeper is behind until it reports this term. It may be restored before that.
            let reported = self.data_loss.older_term.take().or(self.term.clone());
            self.accept_term(record.clone(), now);
            self.data_loss.older_term = reported;
        }
        self.data_loss.min_roster_version = roster.version;
        self.data_loss.has_roster = true;
        let term_start = TermStart {
            node: self.config.node,
            record,
            members: roster.members.clone(),
            policy: self.policies.active().clone(),
            in_force,
        };
        self.hosts.roster = roster;
        let (timing, rules) = (self.config.timing, self.config.rules);
        let mut leader = Leader::with_rules(term_start, timing, rules, now);
        leader.inherit_partitions(partitions.as_ref(), self.config.partitions);
        if let Some(period) = self.followed.period {
            leader.set_period(period);
        }
        leader.set_live(&self.hosts.live);
        self.leader = Some(leader);
        self.update_awaited_nodes();
        self.outputs.push_back(Output::AcceptNodes(true));
        self.follow();
        if let Some((version, policy)) = self.policies.next().cloned() {
            self.drive_leader(Input::Prepare(version, policy), now);
        }
    }

    /// Ends a take-over that has brought this node no term.
    pub(super) fn give_up_take_over(&mut self) {
        self.election.is_taking_over = false;
        let resignation = self.election.unlogged_resignation.take();
        self.outputs.extend(resignation.map(Output::Log));
        if self.leader.is_none() {
            self.outputs.push_back(Output::AcceptNodes(false));
        }
    }

    /// Returns true if this node leads a term before this one.
    pub(super) fn leads_before(&self, term: Term) -> bool {
        let leader = self.leader.as_ref();
        leader.is_some_and(|leader| leader.term() < term)
    }

    /// Handles a message of a node that considers this node the leader.
    pub fn handle_message(&mut self, message: FromNode, now: Nanos) {
        let Some(leader) = &self.leader else {
            return;
        };
        let own = (leader.term(), self.config.node);
        let message = match &self.term {
            Some(stored) => match self.term_claims.filter(message, own, stored) {
                Ok(message) => message,
                Err(ignored) => return self.outputs.extend(ignored.map(Output::Log)),
            },
            None => message,
        };
        if let FromNode::Report(report) = &message
            && let Some(newcomer) = self.newcomer(report.node)
            && !self.is_admission_paused(now)
        {
            self.log_if_full(&newcomer);
            self.drive_leader(Input::Join(newcomer), now);
        }
        self.drive_leader(Input::FromNode(message), now);
    }

    /// Passes an input to the leader on this node, if there is one.
    pub(super) fn drive_leader(&mut self, input: Input, now: Nanos) {
        if let Some(leader) = &mut self.leader {
            leader.handle(input, now);
        }
        self.perform_commands(now);
    }

    pub(super) fn perform_commands(&mut self, now: Nanos) {
        while let Some(command) = self.leader.as_mut().and_then(Leader::poll_command) {
            self.perform(command, now);
        }
    }

    fn perform(&mut self, command: Command, now: Nanos) {
        let term = self.leader.as_ref().map_or(Term(0), Leader::term);
        match command {
            Command::Send { to, message } => {
                self.outputs.push_back(Output::Send { to, message });
            }
            Command::Admit(member) => self.request(Request::Admit(member)),
            Command::Remove(node) => {
                if self
                    .leader
                    .as_ref()
                    .is_some_and(|one| one.is_forgetting(node))
                {
                    self.log(Event::Forgetting(node));
                }
                self.request(Request::Remove(node));
            }
            Command::Activated => self.request(Request::DropFormer(term)),
            Command::Activate(version, places) => self.request(Request::Activate(version, places)),
            Command::StorePartitions(table) => self.request(Request::StorePartitions(table)),
            Command::ChangeVoters(voters) => {
                if !self.election.is_taking_over && !self.data_loss.is_seen() {
                    self.log(Event::ChangingVoters(voters.clone()));
                    self.request_term(None, Some(voters), None);
                }
            }
            Command::StepDown(reason) => self.step_down(reason, now),
        }
    }

    fn step_down(&mut self, reason: StepDown, now: Nanos) {
        match reason {
            StepDown::Refused(term) => {
                self.at_least = self.at_least.max(term);
                self.resign("a node promised a newer term");
            }
            StepDown::Fenced => self.resign("another node leads a newer term"),
            StepDown::Idle => self.let_another_lead("no commit succeeded in time", now),
            StepDown::Isolated if self.may_be_succeeded(now) => {
                self.election.leads_anyway_until = now + RESIGNATION_PAUSE;
                self.election.doubts_link_until =
                    Some(now + self.config.timing.lease * LEASES_OF_DOUBT);
                self.let_another_lead("most members respond late", now);
            }
            StepDown::Isolated => {}
        }
    }

    /// Returns true if a resignation for a bad link may bring a better leader.
    fn may_be_succeeded(&self, now: Nanos) -> bool {
        now >= self.election.leads_anyway_until
            && now - self.connection.up_at < self.config.timing.lease * LEASES_WITHOUT_ZOOKEEPER
    }

    /// Resigns and goes to the end of the queue, since another node may reach the voters better.
    fn let_another_lead(&mut self, reason: &'static str, now: Nanos) {
        self.resign(reason);
        self.request(Request::Resign);
        self.election.retry.wait(self.config.timing.lease, now);
    }

    pub(super) fn resign(&mut self, reason: &'static str) {
        if let Some(leader) = self.leader.take() {
            let term = leader.term();
            let resignation = Event::Resigned { term, reason };
            // A node can read this leader's next term before ZooKeeper has confirmed it here. Nodes stay attached then.
            if self.election.is_taking_over {
                self.election.unlogged_resignation = Some(resignation);
            } else {
                self.log(resignation);
                self.outputs.push_back(Output::AcceptNodes(false));
            }
        }
    }

    /// Handles the answer to a write in `term`. Answers to earlier terms are ignored.
    pub fn handle_answer(&mut self, term: Term, answer: Input, now: Nanos) {
        if self.leader.as_ref().map(Leader::term) == Some(term) {
            self.drive_leader(answer, now);
        }
    }

    /// Handles a request to ZooKeeper that was not sent.
    pub fn request_failed(&mut self, request: Request, now: Nanos) {
        let outcome = StoreOutcome::Unknown;
        match request {
            Request::TakeOver(_) => self.take_over_failed(false, now),
            Request::Admit(MemberRecord { node, .. }) => {
                self.drive_leader(Input::Admitted { node, outcome }, now);
            }
            Request::Remove(node) => self.drive_leader(Input::Removed { node, outcome }, now),
            // These are repeated, or harmless.
            Request::DropFormer(_)
            | Request::Activate(..)
            | Request::Resign
            | Request::RollBack(_)
            | Request::Confirm(_)
            | Request::StorePartitions(_)
            | Request::NoteTrial(_) => {}
        }
    }

    /// Calls [`Leader::set_portion`] if this node leads. Repeat it before each tick.
    pub fn set_portion(&mut self, revision: u64, portion: Option<&Portion>) {
        if let Some(leader) = &mut self.leader {
            leader.set_portion(revision, portion);
        }
    }

    /// Sets whether a member is drained, which means that it receives no share. Has no effect unless this node
    /// leads. A new term loses the request, so repeat it until the roster shows the change.
    pub fn drain(&mut self, node: NodeId, is_drained: bool, now: Nanos) {
        self.drive_leader(Input::Drain { node, is_drained }, now);
    }

    /// Removes a member: it returns its whole share. Repeat it like [`Self::drain`].
    pub fn remove(&mut self, node: NodeId, now: Nanos) {
        let removal = Input::Remove {
            node,
            is_powered_off: false,
        };
        self.drive_leader(removal, now);
    }

    /// Returns true if no member may be admitted now.
    fn is_admission_paused(&self, now: Nanos) -> bool {
        let leader = self.leader.as_ref();
        let active = self.policies.active().0;
        let is_unwritten = leader.is_some_and(|leader| leader.policy_version() > active);
        let (members, pause) = (
            self.hosts.roster.members.len(),
            self.config.timing.leader_timeout(),
        );
        is_unwritten || self.policies.pause_admission(members, pause, now)
    }

    /// Logs once that `max_members` is reached and a new node is not admitted.
    fn log_if_full(&mut self, newcomer: &MemberRecord) {
        let leader = self.leader.as_ref();
        let is_full = leader.is_some_and(|leader| leader.rejects_join(newcomer.node));
        if is_full && !self.hosts.is_fullness_logged {
            self.log(Event::FleetIsFull(newcomer.clone()));
        }
        self.hosts.is_fullness_logged = is_full;
    }

    /// Returns a new roster record for a live node that is not a member yet.
    fn newcomer(&self, node: NodeId) -> Option<MemberRecord> {
        if self
            .hosts
            .roster
            .members
            .iter()
            .any(|member| member.node == node)
        {
            return None;
        }
        let mut live = self.hosts.live.iter().map(|live| &live.record);
        let record = live.find(|record| record.node == node)?;
        Some(MemberRecord {
            node,
            name: record.name.clone(),
            weight: record.weight.max(1),
            floors: Vec::new(),
            is_drained: false,
            is_powered_off: false,
            membership_lease: None,
        })
    }
}
