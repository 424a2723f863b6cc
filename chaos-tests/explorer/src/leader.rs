//! The protocol core's leader, which never stops. It does not even step down when it is refused: rule 9 only
//! saves time, and safety must not depend on it.

use std::{collections::BTreeSet, time::Duration};

use weir_coord_core::{
    leader::{Command, Input, Leader, TermStart},
    record::{MemberRecord, PolicyRecord, StoreOutcome, TermRecord},
};
use weir_model::{
    NodeId, PolicyVersion,
    message::{FromNode, ToNode},
};

use crate::scope::{Scope, TIMING, index_of, index_of_version, node};

/// A leader with the facts that the invariants need.
#[derive(Clone, Debug, Hash)]
pub struct LeaderState {
    /// Index, in the order of terms.
    pub index: u8,
    /// The protocol core's leader.
    pub leader: Leader,
    /// Voters of its term.
    pub voters: Vec<NodeId>,
    /// Step at which a majority of every voter set had promised.
    pub active_since: Option<u8>,
}

/// An event of a leader.
#[derive(Clone, Debug)]
pub enum Event<'a> {
    /// A host's message arrives.
    Receives(&'a FromNode),
    /// A tick passes.
    Ticks,
    /// The leader reads the roster.
    Reads(Vec<MemberRecord>),
    /// Outcome of a host's admission.
    Admitted(NodeId, StoreOutcome),
    /// Outcome of a host's removal.
    Removed(NodeId, StoreOutcome),
    /// The operator removes a host, which may be powered off.
    Remove(NodeId, bool),
    /// The leader receives the next policy.
    Prepare(PolicyVersion),
    /// The leader reads which policy is active.
    ReadsPolicy(PolicyVersion),
}

/// An output of a leader.
#[derive(Clone, Debug)]
pub enum LeaderOutput {
    /// A message to a host.
    Send(u8, ToNode),
    /// A write to ZooKeeper.
    Write(Write),
}

/// A write to ZooKeeper, valid as long as `term` is the leader's.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub enum Write {
    /// Stores a member's record.
    Admit(MemberRecord),
    /// Deletes a member.
    Remove(NodeId),
    /// Stores the active policy.
    Activate(PolicyVersion),
    /// Deletes the former voters.
    DropFormer,
}

impl LeaderState {
    /// Returns the leader of a newly written term, with its first outputs.
    #[must_use]
    pub fn new(
        index: u8,
        record: &TermRecord,
        members: Vec<MemberRecord>,
        policy: PolicyVersion,
        step: u8,
        scope: &Scope,
    ) -> (Self, Vec<LeaderOutput>) {
        let term_start = TermStart {
            node: record.leader.unwrap_or_else(|| node(index)),
            record: record.clone(),
            members,
            policy: (policy, scope.policy(index_of_version(policy))),
            // The policies of a scope have no keys, so there is room for all members.
            in_force: PolicyRecord::settled(policy),
        };
        let now = scope.pace.leader_clock(step);
        let mut lead = Self {
            index,
            leader: Leader::with_rules(term_start, TIMING, scope.rules, now),
            voters: record.voters.clone(),
            active_since: None,
        };
        lead.leader.set_lock_keepers(Some(&BTreeSet::new()));
        let asked = lead.step(&Event::Ticks, step, scope);
        (lead, asked)
    }

    /// Handles an event, and returns the outputs.
    pub fn step(&mut self, event: &Event<'_>, step: u8, scope: &Scope) -> Vec<LeaderOutput> {
        let now = scope.pace.leader_clock(step);
        match event {
            Event::Receives(message) => {
                if let FromNode::Report(report) = message
                    && scope.joins
                {
                    let joins = Input::Join(record(report.node));
                    self.leader.handle(joins, now);
                }
                self.leader.handle(Input::FromNode((*message).clone()), now);
            }
            Event::Ticks => self.leader.handle(Input::Tick(Duration::ZERO), now),
            Event::Reads(roster) => self.leader.handle(Input::Members(roster.clone()), now),
            Event::Admitted(node, outcome) => {
                let (node, outcome) = (*node, *outcome);
                self.leader.handle(Input::Admitted { node, outcome }, now);
            }
            Event::Removed(node, outcome) => {
                let (node, outcome) = (*node, *outcome);
                self.leader.handle(Input::Removed { node, outcome }, now);
            }
            Event::Remove(node, is_powered_off) => {
                let (node, is_powered_off) = (*node, *is_powered_off);
                let remove = Input::Remove {
                    node,
                    is_powered_off,
                };
                self.leader.handle(remove, now);
            }
            Event::Prepare(version) => {
                let policy = scope.policy(index_of_version(*version));
                self.leader.handle(Input::Prepare(*version, policy), now);
            }
            Event::ReadsPolicy(version) => {
                let policy = scope.policy(index_of_version(*version));
                self.leader.handle(Input::Policy(*version, policy), now);
            }
        }
        if self.active_since.is_none() && !self.leader.is_campaigning() {
            self.active_since = Some(step);
        }
        let mut asked = Vec::new();
        while let Some(command) = self.leader.poll_command() {
            match command {
                Command::Send { to, message } => {
                    asked.push(LeaderOutput::Send(index_of(to), message))
                }
                Command::Admit(record) => asked.push(LeaderOutput::Write(Write::Admit(record))),
                Command::Remove(node) => asked.push(LeaderOutput::Write(Write::Remove(node))),
                Command::Activate(version, _) => {
                    asked.push(LeaderOutput::Write(Write::Activate(version)))
                }
                Command::Activated => asked.push(LeaderOutput::Write(Write::DropFormer)),
                Command::ChangeVoters(_) | Command::StepDown(_) | Command::StorePartitions(_) => {}
            }
        }
        asked
    }
}

/// Returns the record of a member without floors.
#[must_use]
pub const fn record(node: NodeId) -> MemberRecord {
    MemberRecord {
        node,
        name: String::new(),
        weight: 1,
        floors: Vec::new(),
        is_drained: false,
        is_powered_off: false,
        membership_lease: None,
    }
}
