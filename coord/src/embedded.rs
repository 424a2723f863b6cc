//! The coordinator of a fleet of one: the same protocol, without other hosts.

use std::collections::VecDeque;

use weir_coord_core::{
    leader::{Command, Input, Leader, TermStart},
    record::{MemberRecord, PolicyRecord, StoreOutcome, TermRecord},
    timing::Timing,
};
use weir_model::{
    Nanos, NodeId, Policy, PolicyVersion, Term,
    message::{FromNode, ToNode},
};

/// Term of an embedded leader. It never changes.
pub const EMBEDDED_TERM: Term = Term(1);

/// A leader whose only member is the host that it runs on.
#[derive(Debug)]
pub struct Embedded {
    leader: Leader,
    messages: VecDeque<ToNode>,
}

impl Embedded {
    /// Creates the leader of `node`, whose display name is `name`. It enforces `policy` from `now`
    /// on.
    #[must_use]
    pub fn new(
        node: NodeId,
        name: &str,
        policy: (PolicyVersion, Policy),
        timing: Timing,
        now: Nanos,
    ) -> Self {
        let in_force = PolicyRecord::settled(policy.0);
        let term_start = TermStart {
            node,
            record: TermRecord {
                term: EMBEDDED_TERM,
                ..TermRecord::NO_LEADER
            },
            members: vec![MemberRecord {
                node,
                name: name.to_owned(),
                weight: 1,
                floors: Vec::new(),
                is_drained: false,
                is_powered_off: false,
                membership_lease: None,
            }],
            policy,
            in_force,
        };
        let leader = Leader::new(term_start, timing, now);
        Self {
            leader,
            messages: VecDeque::new(),
        }
    }

    /// Handles a message of the node, or a tick.
    pub fn handle(&mut self, input: Input, now: Nanos) {
        self.leader.handle(input, now);
        while let Some(command) = self.leader.poll_command() {
            match command {
                Command::Send { message, .. } => self.messages.push_back(message),
                // No other host could receive what is reserved.
                Command::Admit(record) => {
                    let (node, outcome) = (record.node, StoreOutcome::Committed);
                    self.leader.handle(Input::Admitted { node, outcome }, now);
                }
                // There is no other term and no ZooKeeper.
                Command::Activated
                | Command::Activate(..)
                | Command::Remove(_)
                | Command::ChangeVoters(_)
                | Command::StorePartitions(_)
                | Command::StepDown(_) => {}
            }
        }
    }

    /// Handles a message of the node.
    pub fn receive(&mut self, message: FromNode, now: Nanos) {
        self.handle(Input::FromNode(message), now);
    }

    /// Returns the next message to the node.
    pub fn poll_message(&mut self) -> Option<ToNode> {
        self.messages.pop_front()
    }

    /// Returns the leader for inspection.
    #[must_use]
    pub const fn leader(&self) -> &Leader {
        &self.leader
    }
}
