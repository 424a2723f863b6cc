//! The shell of a node's part in the fleet: ZooKeeper and the streams between nodes.
//!
//! [`Fleet`] passes events and messages to the core's [`Member`] and performs its outputs. It returns changes for the
//! host's kernel as a [`Notice`].

mod outputs;
mod trace;
mod view;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::{Duration, Instant},
};

use tokio::sync::watch;
use tracing::{info, warn};
use weir_coord_core::{
    candidacy::QueuePosition,
    leader::Input,
    member::{HostUpdate, Inherited, Member, MemberConfig, Memory},
    partitions::StrictSince,
    record::{MemberRecord, TermRecord},
    timing::Timing,
};
use weir_model::{
    FleetId, Nanos, NodeId, Policy, PolicyDocument, PolicyVersion, Term,
    loans::LoanNews,
    message::{FromNode, ToNode},
    partition::PARTITIONS,
    regions::WorldRecord,
};

use crate::{
    broken,
    grpc::{Inquiry, LeaderLink, Security, Streams},
    zookeeper::{Event, Notes, Refusal, SavedTrial, StoredWorld, TakeOverFailure, ZooKeeperHandle},
};
use trace::TakeOverTrace;

/// A change that the daemon has to apply to its host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A change for the follower.
    Host(HostUpdate),
    /// ZooKeeper has confirmed the identity of the fleet.
    Identity(FleetId),
    /// The saved state belongs to another fleet, and has to be set aside.
    ForeignState,
    /// Daemons of too old a release run in the fleet, so this one has to exit.
    OldMembers {
        /// A sentence that names them, with the remedy.
        problem: String,
    },
    /// A policy that follows is on trial.
    TrialAhead(SavedTrial),
    /// A policy is active.
    Policy {
        /// Its version.
        version: PolicyVersion,
        /// Its text.
        document: String,
    },
    /// A policy becomes active as soon as nodes have prepared it.
    NextPolicy {
        /// Its version.
        version: PolicyVersion,
        /// Its text.
        document: String,
    },
}

/// The host's settings for the protocol.
#[derive(Clone, Debug)]
pub struct Host {
    /// Its identity.
    pub node: NodeId,
    /// Address of its gRPC service, `host:port`.
    pub address: String,
    /// Times of the protocol.
    pub timing: Timing,
    /// Security of connections to other nodes.
    pub security: Security,
}

/// The connection to ZooKeeper.
#[derive(Clone, Copy, Debug)]
pub struct Connection {
    /// True if a server answers.
    pub is_up: bool,
    /// Time of the last change of `is_up`.
    pub since: Instant,
}

/// See the [module](self).
#[derive(Debug)]
pub struct Fleet {
    node: NodeId,
    member: Member,
    zookeeper: ZooKeeperHandle,
    streams: Streams,
    link: LeaderLink,
    inquiry: Inquiry,
    /// Messages of this node's own leader to itself, which need no stream.
    local_messages: VecDeque<ToNode>,
    /// Changes for this host, until the daemon polls them.
    updates: VecDeque<HostUpdate>,
    connection: Connection,
    obstacles: Obstacles,
    notes: Notes,
    roster: watch::Sender<Vec<MemberRecord>>,
    lock_keepers: watch::Sender<Option<BTreeSet<NodeId>>>,
    strict_since: watch::Sender<StrictSince>,
    take_over_trace: Option<TakeOverTrace>,
    /// The latest failure of a take-over, which is logged once.
    failure: Option<TakeOverFailure>,
}

/// The obstacles between this host and the fleet.
#[derive(Debug, Default)]
struct Obstacles {
    /// The reason for each ZooKeeper server, while none can be used.
    unreachable: Option<String>,
    refusal: Option<Refusal>,
}

impl Obstacles {
    fn observe(&mut self, event: &Event) {
        match event {
            Event::Unreachable { reason } => self.unreachable = Some(reason.clone()),
            Event::Connected => self.unreachable = None,
            Event::Refused(refusal) => self.refusal = Some(refusal.clone()),
            Event::Accepted | Event::Registered { .. } => self.refusal = None,
            _ => {}
        }
    }
}

impl Fleet {
    /// Creates the state of a host that has read nothing yet.
    #[must_use]
    pub fn new(host: Host, zookeeper: ZooKeeperHandle, streams: Streams) -> Self {
        let Host {
            node,
            address,
            timing,
            security,
        } = host;
        Self {
            node,
            member: Member::new(MemberConfig {
                node,
                address,
                timing,
                rules: broken::rules(),
                partitions: PARTITIONS,
            }),
            link: LeaderLink::secured(timing.leader_timeout(), security.clone()),
            inquiry: Inquiry::secured(security, timing.lease),
            zookeeper,
            streams,
            local_messages: VecDeque::new(),
            updates: VecDeque::new(),
            connection: Connection {
                is_up: false,
                since: Instant::now(),
            },
            obstacles: Obstacles::default(),
            notes: Notes::default(),
            roster: watch::Sender::new(Vec::new()),
            lock_keepers: watch::Sender::default(),
            strict_since: watch::Sender::default(),
            take_over_trace: None,
            failure: None,
        }
    }

    /// Sets the highest term that this node had promised before its daemon restarted.
    pub fn remember_term(&mut self, term: Term) {
        self.member.remember_term(term);
    }

    /// Sets the records that the daemon before this one saved.
    pub fn remember(&mut self, memory: Memory) {
        self.member.remember(memory);
    }

    /// Sets the policy that this host saved before its daemon restarted.
    pub fn remember_policy(&mut self, saved: &PolicyDocument) {
        self.zookeeper.remember(saved.version, &saved.text);
        self.member
            .remember_policy(saved.version, saved.policy.clone());
    }

    /// Returns the next change for this host that no event has returned. Poll it after each call.
    pub fn poll_update(&mut self) -> Option<HostUpdate> {
        self.updates.pop_front()
    }

    /// Returns the sender for the hosts that keep slots of locks. A leader does not forget them, nor any
    /// host while they are unknown.
    #[must_use]
    pub fn lock_keepers(&self) -> watch::Sender<Option<BTreeSet<NodeId>>> {
        self.lock_keepers.clone()
    }

    /// Returns the sender for the time since which strict limits need their counters.
    #[must_use]
    pub fn strict_since(&self) -> watch::Sender<StrictSince> {
        self.strict_since.clone()
    }

    /// Sets the portion that a leader on this node passes to the gates. Repeat it before each tick.
    pub fn set_gates_portion(&mut self, world: &StoredWorld) {
        let portion = world.portion();
        let revision = portion.map_or(world.revision, |portion| portion.revision);
        self.member.set_portion(revision, portion);
    }

    /// Passes the other regions of the world and their messages to a leader on this node. Repeat it before each tick.
    pub fn receive_loan_news(
        &mut self,
        partners: &BTreeMap<FleetId, u32>,
        news: BTreeMap<FleetId, LoanNews>,
        now: Nanos,
    ) {
        self.member.set_regions(partners, now);
        for (from, news) in news {
            self.member.receive_loan_news(from, news, now);
        }
        self.perform_outputs(now);
    }

    /// Returns the messages that are due for other regions. Call it after each input.
    pub fn take_loan_news(&mut self, now: Nanos) -> Vec<(FleetId, LoanNews)> {
        self.member.take_loan_news(now)
    }

    /// Returns the fleets that the record declares powered off, and whose loans have ended. Call it in each tick.
    pub fn lenders_that_ended(&mut self, record: &WorldRecord, now: Nanos) -> Vec<FleetId> {
        self.member.lenders_that_ended(record, now)
    }

    /// Begins an orderly stop.
    pub fn begin_stop(&mut self, now: Nanos) {
        self.member.begin_stop(now);
    }

    /// Returns the next message of a leader on another host. Cancel safe.
    pub async fn receive(&mut self) -> Option<ToNode> {
        self.link.receive().await
    }

    /// Returns the next message of the leader on this host, if there is one. Poll it last, since
    /// all other methods may add messages.
    pub fn poll_message(&mut self) -> Option<ToNode> {
        self.local_messages.pop_front()
    }

    /// Sends a message to the leader.
    pub fn send(&mut self, message: FromNode, now: Nanos) {
        let Some(message) = self.member.prepare_message(message) else {
            return;
        };
        if self.member.leader().is_some() {
            self.handle_message(message, now);
        } else {
            self.link.send(message);
        }
    }

    /// Handles a message of a node that considers this node the leader.
    pub fn handle_message(&mut self, message: FromNode, now: Nanos) {
        self.member.handle_message(message, now);
        self.perform_outputs(now);
    }

    /// Records a message of the leader as a sign of life.
    pub fn record_leader_message(&mut self, message: &ToNode, now: Nanos) {
        self.member.record_leader_message(message, now);
    }

    /// Sets the policy that is active according to ZooKeeper.
    pub fn set_policy(&mut self, version: PolicyVersion, policy: Policy, now: Nanos) {
        self.member.set_policy(version, policy, now);
        self.perform_outputs(now);
    }

    /// Sets the policy that becomes active once nodes have prepared it.
    pub fn prepare_policy(&mut self, version: PolicyVersion, policy: Policy, now: Nanos) {
        self.member.prepare_policy(version, policy, now);
        self.perform_outputs(now);
    }

    /// Sets whether a member is drained, which means that it receives no share. Has no effect
    /// unless this node leads.
    pub fn drain(&mut self, node: NodeId, is_drained: bool, now: Nanos) {
        self.member.drain(node, is_drained, now);
        self.perform_outputs(now);
    }

    /// Removes a member: it returns its whole share. Has no effect unless this node leads.
    pub fn remove(&mut self, node: NodeId, now: Nanos) {
        self.member.remove(node, now);
        self.perform_outputs(now);
    }

    /// Handles a tick. `work` is the processor time that this thread has used since the previous one.
    pub fn tick(&mut self, work: Duration, now: Nanos) {
        while let Some(answer) = self.inquiry.poll() {
            self.member.record_answer(answer, now);
        }
        self.member
            .set_lock_keepers(self.lock_keepers.borrow().as_ref());
        self.member.set_strict_since(*self.strict_since.borrow());
        self.member.tick(work, now);
        if self.member.term().is_some() {
            let suspicion = self.streams.suspicion();
            suspicion.set(self.node, self.member.suspected_term(now));
            suspicion.set_newest(self.member.newest_leader());
            suspicion.set_leadership(self.member.leadership(now));
        }
        self.perform_outputs(now);
    }

    /// Handles an event from ZooKeeper.
    pub fn handle_event(&mut self, event: Event, now: Nanos) -> Option<Notice> {
        let notice = self.pass_to_member(event, now);
        self.perform_outputs(now);
        notice
    }

    fn pass_to_member(&mut self, event: Event, now: Nanos) -> Option<Notice> {
        self.obstacles.observe(&event);
        let member = &mut self.member;
        match event {
            Event::Connected => self.set_connected(true),
            Event::Disconnected => self.set_connected(false),
            Event::SessionExpired => {
                warn!("the ZooKeeper session expired; ticks continue while a new one is opened");
                member.set_queue_position(QueuePosition::Queued, now);
                self.set_connected(false);
            }
            Event::Refused(Refusal::DuplicateIdentity { address, .. }) => {
                return member
                    .give_up_identity()
                    .or_else(|| member.wait_for_identity(&address))
                    .map(Notice::Host);
            }
            Event::Unreachable { .. } | Event::Refused(_) => {}
            Event::Accepted => info!("this host can join the fleet again"),
            Event::Registered { incarnation } => {
                return member.registered(incarnation).map(Notice::Host);
            }
            Event::Term { record, .. } => return Some(Notice::Host(member.set_term(record, now))),
            Event::Members(roster) => {
                let update = member.set_roster(roster, now);
                self.roster.send_replace(member.members().to_vec());
                return update.map(Notice::Host);
            }
            Event::Identity(id) => return Some(Notice::Identity(id)),
            Event::ForeignState => return Some(Notice::ForeignState),
            Event::OldMembers { problem } => return Some(Notice::OldMembers { problem }),
            Event::Notes(notes) => self.notes = notes,
            Event::Live(live) => member.set_live(live),
            Event::Policy { version, document } => {
                self.zookeeper.remember(version, &document);
                return Some(Notice::Policy { version, document });
            }
            Event::PolicyRecord(record) => member.set_policy_record(record, now),
            Event::NextPolicy { version, document } => {
                self.zookeeper.remember(version, &document);
                return Some(Notice::NextPolicy { version, document });
            }
            Event::TrialAhead(trial) => return Some(Notice::TrialAhead(trial)),
            Event::Trial(trial) => member.set_trial(trial, now),
            Event::Standing => member.set_queue_position(QueuePosition::Lowest, now),
            Event::NotStanding { after } => {
                let position = after.map_or(QueuePosition::Queued, QueuePosition::After);
                member.set_queue_position(position, now);
            }
            Event::Distant => member.note_distance(now),
            Event::TakenOver { record, inherited } => self.begin_term(record, inherited, now),
            Event::TakeOverFailed { reason } => self.take_over_failed(reason, now),
            Event::Admitted {
                term,
                node,
                outcome,
            } => member.handle_answer(term, Input::Admitted { node, outcome }, now),
            Event::Removed {
                term,
                node,
                outcome,
            } => member.handle_answer(term, Input::Removed { node, outcome }, now),
        }
        None
    }

    fn set_connected(&mut self, is_up: bool) {
        if self.connection.is_up != is_up {
            self.connection = Connection {
                is_up,
                since: Instant::now(),
            };
            if is_up {
                info!("connected to ZooKeeper");
            } else {
                warn!("ZooKeeper is out of reach; ticks continue without it");
            }
        }
        self.member.set_connected(is_up);
    }

    fn begin_term(&mut self, record: TermRecord, inherited: Inherited, now: Nanos) {
        let (term, members) = (record.term, inherited.roster.members.len());
        info!(%term, members, voters = record.voters.len(), "leading");
        self.failure = None;
        if let Some(trace) = &mut self.take_over_trace {
            trace.leads(&record, members, self.member.policy_version().0);
        }
        self.member.begin_term(record, inherited, now);
    }

    fn take_over_failed(&mut self, reason: TakeOverFailure, now: Nanos) {
        if let Some(trace) = self.take_over_trace.take() {
            trace.failed(&reason.to_string());
        }
        if self.failure.as_ref() != Some(&reason) {
            warn!(%reason, "take-over failed; will retry");
        }
        let is_unusable = matches!(reason, TakeOverFailure::Refused(_));
        self.failure = Some(reason);
        self.member.take_over_failed(is_unusable, now);
    }
}
