//! Values that a member and its shell exchange.

use alloc::{boxed::Box, string::String, vec::Vec};
use core::time::Duration;

use weir_model::{
    Incarnation, NodeId, PolicyVersion, Term,
    message::{Shared, ToNode},
    partition::Table,
};

use super::take_over::TakeOver;
use crate::{
    record::{MemberRecord, PolicyRecord, Roster},
    rules::Rules,
    timing::Timing,
    trial::Trial,
};

/// The settings of a member.
#[derive(Clone, Debug)]
pub struct MemberConfig {
    /// Its identity.
    pub node: NodeId,
    /// Address of its gRPC service, `host:port`.
    pub address: String,
    /// Times of the protocol.
    pub timing: Timing,
    /// The rules that it keeps.
    pub rules: Rules,
    /// The number of rows of a new partition table. Only simulations have fewer than all partitions.
    pub partitions: usize,
}

/// An action that the shell performs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a message of this node's leader. The receiver may be this node.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: ToNode,
    },
    /// Send this node's messages to the leader with this identity and address from now on.
    Follow(Option<(NodeId, String)>),
    /// Ask a voter about the leader of a term, and pass the answer to `Member::record_answer`.
    Ask {
        /// The voter.
        voter: NodeId,
        /// Its address, `host:port`.
        address: String,
        /// The term.
        term: Term,
    },
    /// Start or stop accepting streams from nodes.
    AcceptNodes(bool),
    /// Change something in ZooKeeper.
    ZooKeeper(Request),
    /// Apply a change to the host.
    UpdateHost(HostUpdate),
    /// Log an event.
    Log(Event),
}

/// A request to ZooKeeper.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Write a new term, and answer with `Member::begin_term` or `Member::take_over_failed`.
    TakeOver(Box<TakeOver>),
    /// Remove the former voters from this term, which has committed. If that fails, the next leader asks more
    /// voters than necessary, which is harmless.
    DropFormer(Term),
    /// Write a member to the roster, and answer with `Input::Admitted`.
    Admit(MemberRecord),
    /// Remove a member from the roster, and answer with `Input::Removed`.
    Remove(NodeId),
    /// Record the active policy and its [`places`](PolicyRecord::places). The leader repeats the request until
    /// ZooKeeper has the new version.
    Activate(PolicyVersion, u32),
    /// Move this node's candidacy to the end of the queue.
    Resign,
    /// Return to the policy before this one, whose trial has ended. Repeated until it is done.
    RollBack(PolicyVersion),
    /// End the trial of a version that was confirmed before ZooKeeper lost data. Repeated until it is done.
    Confirm(PolicyVersion),
    /// Store the remaining time of a trial.
    NoteTrial(Trial),
    /// Store the partition table. The shell repeats the write until it succeeds or a newer table follows.
    StorePartitions(Shared<Table>),
}

/// An event for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A majority of voters lost contact with the leader.
    LeaderLost(NodeId),
    /// A majority of voters named the leader.
    LeaderFound(LeaderAddress),
    /// This node starts a new term with these voters.
    ChangingVoters(Vec<NodeId>),
    /// This node starts a new term, which records this length of loans between regions.
    RecordingLoans(Duration),
    /// This node no longer leads its term.
    Resigned {
        /// The term.
        term: Term,
        /// The reason.
        reason: &'static str,
    },
    /// The stored term is below the promised one, so this node does not lead.
    TermIsStale {
        /// The term in ZooKeeper.
        stored: Term,
        /// The highest term that nodes have promised.
        promised: Term,
    },
    /// ZooKeeper has lost data, and this node writes `term` and the roster again.
    Repairing,
    /// A working fleet has an older term than this node, which joins it.
    MemoryDropped {
        /// The term in ZooKeeper.
        stored: Term,
        /// The term that this node had promised.
        known: Term,
    },
    /// A node claims to have promised a term that nobody else knows.
    ClaimIgnored {
        /// The node.
        node: NodeId,
        /// The term that it claims.
        claimed: Term,
        /// The term in ZooKeeper.
        stored: Term,
    },
    /// A node is not admitted, since the fleet has `max_members` members.
    FleetIsFull(MemberRecord),
    /// This node waits for a place in the roster.
    NoPlace {
        /// The value of `max_members`.
        places: u32,
        /// The number of members whose daemons do not run.
        absent: usize,
    },
    /// A member is removed, since it has been silent for `forget_after`.
    Forgetting(NodeId),
    /// This node was removed from the fleet.
    Removed,
}

/// A change for the follower on this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostUpdate {
    /// This daemon has registered, and `term` was read afterwards.
    StartIncarnation {
        /// Number of this incarnation.
        incarnation: Incarnation,
        /// Term to promise.
        term: Term,
        /// Time for which a restarted daemon does not vote.
        abstention: Duration,
    },
    /// A newer term to promise.
    Promise(Term),
    /// Withdraw the promises of all terms above this one. A new incarnation follows.
    ForgetTerm(Term),
    /// This node's roster record; `None` if it is not a member.
    Member(Option<MemberRecord>),
    /// The number of members, among which is this node; 0 if this host was removed, or is a copy of a member.
    RosterSize(u32),
}

/// The state that a new leader reads after `term` was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inherited {
    /// The members.
    pub roster: Roster,
    /// The record of the active policy.
    pub in_force: PolicyRecord,
    /// The partition table, which may lack the latest changes.
    pub partitions: Option<Table>,
}

/// A voter's answer about the leader of a term.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterAnswer {
    /// The voter.
    pub voter: NodeId,
    /// The term of the question.
    pub term: Term,
    /// True if the voter has lost contact with the leader.
    pub suspects: bool,
    /// The newest leader that the voter knows.
    pub newest: Option<LeaderAddress>,
    /// The state of that leader, if the voter knows it.
    pub leadership: Option<Leadership>,
}

/// The state of a node's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// The node receives commits.
    Commits,
    /// It receives none, and has read these records.
    Missing(RecordsAge),
}

/// The age of the newest records that a node has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordsAge {
    /// As in the record of `term`.
    pub voters_since: Option<Term>,
    /// The term.
    pub term: Term,
    /// The version of the roster; `None` if the node has accepted none since its start.
    pub roster_version: Option<i32>,
}

impl RecordsAge {
    /// Returns true if these records are newer than `other`.
    pub(super) fn is_after(self, other: Self) -> bool {
        match self.voters_since.zip(other.voters_since) {
            Some((own, others)) if own != others => own > others,
            _ => (self.term, self.roster_version) > (other.term, other.roster_version),
        }
    }
}

/// Identity, term and address of a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderAddress {
    /// Its term.
    pub term: Term,
    /// The leader's identity.
    pub leader: NodeId,
    /// `host:port`.
    pub address: String,
}
