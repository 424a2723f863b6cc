//! Messages between nodes and the leader, as domain types.
//!
//! Reports carry cumulative counters and proposals carry complete states. So any message may be
//! lost, repeated or late: the next one corrects the state.

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{
    amount::Amount,
    health::HostHealth,
    hot::{HeavyKey, HotKey},
    identity::{Generation, Incarnation, LimitId, NodeId, PolicyVersion, Term},
    partition::{GateLease, HostGates, Table, Version},
    register::{Register, RegisterUpdate},
    rows::Rows,
    time::Nanos,
};
pub use crate::{rows::Row, shared::Shared};

/// The position of a proposal in the order of all proposals: by term, then by generation.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct ProposalId {
    /// The leader's term.
    pub term: Term,
    /// The proposal's number within the term.
    pub generation: Generation,
}

/// An instant on the clock of one node, valid within one incarnation. A lease runs from a timestamp
/// that the leader received before it made the proposal, so a late message carries a lease that has
/// already expired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Timestamp {
    /// The incarnation of the node.
    pub incarnation: Incarnation,
    /// The time on the node's boot clock.
    pub at: Nanos,
}

/// A node's report to the leader, sent each tick, or once in a longer period.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Report {
    /// The sender.
    pub node: NodeId,
    /// The node's clock when it made the report: the start of the next lease.
    pub timestamp: Timestamp,
    /// The highest term that the node has promised.
    pub promised: Term,
    /// The latest proposal that the node accepted.
    pub seen: ProposalId,
    /// The policy that the node enforces.
    pub policy: PolicyVersion,
    /// The other policy that is loaded and can be activated between two packets; equal to `policy`
    /// if there is none.
    pub prepared: PolicyVersion,
    /// True if the node started too recently to vote.
    pub abstains: bool,
    /// True if its daemon is stopping, and waits for [`Commit::may_stop`] or for other voters.
    pub is_stopping: bool,
    /// The time between two reports, if the leader has lengthened it.
    pub period: Option<Duration>,
    /// Counters and grants of each limit and each hot key.
    pub limits: Vec<LimitReport>,
    /// The recently heavy keys of merged limits, and all hot keys, each once. An empty list means
    /// no change; otherwise keys that are missing from the list are no longer heavy.
    pub heavy: Vec<HeavyKey>,
    /// The state of the prefix lists that the policy names, on this host.
    pub lists: Vec<ListReport>,
    /// True if packets reach this host through an interface that should have limits, and has none.
    pub has_open_interface: bool,
    /// The condition of this host.
    pub health: HostHealth,
    /// News from the gates of this host.
    pub gates: HostGates,
}

/// One list of prefixes in a [`Report`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ListReport {
    /// The hash of its path, as in [`LimitId::of`].
    pub path: u64,
    /// A hash of the prefixes in use; 0 if there are none.
    pub digest: u64,
    /// True if the file is missing or has errors, so that the last valid copy is used.
    pub has_fault: bool,
}

/// One limit in a [`Report`]. Counters are cumulative since the bucket was created, in whole
/// tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct LimitReport {
    /// The limit.
    pub limit: LimitId,
    /// Tokens that arrived, admitted or not.
    pub offered: u64,
    /// Tokens that were admitted.
    pub admitted: u64,
    /// Tokens that this limit dropped.
    pub dropped: u64,
    /// The grant in the kernel.
    pub held: Amount,
    /// The end of that grant, on the node's clock.
    pub expires: Nanos,
    /// The average admitted rate while the limit was calm, in whole tokens per second. It is 0 unless the limit
    /// [prefers known sources](crate::Limit::prefers_known), and for hosts that report none.
    pub usual: u64,
}

/// The leader's proposal of this node's grants. On receipt the node may only shrink its grants;
/// growth and renewal wait for the [`Commit`] of the same position.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Propose {
    /// The position of the proposal.
    pub position: ProposalId,
    /// The leader of this term.
    pub leader: NodeId,
    /// The policy that the rows refer to.
    pub policy: PolicyVersion,
    /// The policy that this one replaces, up to its first committed proposal. That commit fills the buckets of the
    /// limits that are new since then. `None` if an earlier leader may have committed under this policy.
    pub replaced: Option<PolicyVersion>,
    /// The timestamp from which the lease runs.
    pub anchor: Timestamp,
    /// The length of the lease. Zero means that the node has no unleased share, because it is not a
    /// member or is being removed: it stops admitting keys of strict limits from that share before
    /// it acknowledges.
    pub lease: Duration,
    /// The length of the membership lease, after which floors and unleased share end; `None` if they never
    /// do. Like a grant it shrinks on receipt, and is renewed from `anchor` by the commit.
    pub membership: Option<Duration>,
    /// The time between two reports, if it is longer than the node's tick.
    pub period: Option<Duration>,
    /// The node's share of every leased limit of the policy and of every hot key. Empty for a voter
    /// that takes no share.
    pub rows: Rows,
    /// The complete set of hot keys; missing keys are demoted. `None` leaves the set unchanged: the
    /// node is a voter that takes no share, or a new leader does not have the set yet.
    pub hot: Option<Vec<HotKey>>,
    /// The update of the replicated register, for a voter.
    pub register: Option<Shared<RegisterUpdate>>,
}

/// The leader's notice that the proposal at this position is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Commit {
    /// The position of the proposal.
    pub position: ProposalId,
    /// True if the receiver, a voter whose daemon is stopping, need not hand its vote over.
    pub may_stop: bool,
    /// The median of the members' wall clocks at the zero of the receiver's boot clock, in milliseconds since 1970;
    /// `None` if fewer than three have reported theirs.
    pub boot_unix_ms: Option<i64>,
    /// The part of the proposal's worldwide shares with `keep` that other regions have lent. A host does not keep it.
    pub borrowed: crate::policy::PartsPerMillion,
}

/// A node's acknowledgement of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ack {
    /// The sender.
    pub node: NodeId,
    /// The incarnation that sent it.
    pub incarnation: Incarnation,
    /// The position of the proposal.
    pub position: ProposalId,
    /// True if the kernel holds no more than the proposal allows. False under another policy.
    pub holds: bool,
    /// True if the node stores the register of this position and does not abstain.
    pub votes: bool,
    /// The version of the partition table that the node stores.
    pub partitions: Version,
}

/// A new leader's request to a voter: reject every older term, and return the register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CampaignRequest {
    /// The term of the new leader.
    pub term: Term,
    /// The new leader.
    pub leader: NodeId,
}

/// A voter's promise to reject every term below this one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Promise {
    /// The sender.
    pub node: NodeId,
    /// A timestamp at which the promise was in force.
    pub timestamp: Timestamp,
    /// The promised term.
    pub term: Term,
    /// True if the voter started too recently to count: it may have lost a register.
    pub abstains: bool,
    /// The register stored on this voter; `None` if it has none.
    pub register: Option<Register>,
    /// The partition table stored on this voter.
    pub partitions: Option<Shared<Table>>,
}

/// A node's rejection: it has promised a newer term, or this term to another leader, or it enforces
/// another policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Refuse {
    /// The sender.
    pub node: NodeId,
    /// The highest term that the node has promised.
    pub promised: Term,
    /// The leader of that term, if the node has received its address.
    pub leader: Option<NodeId>,
    /// The policy that the node enforces.
    pub policy: PolicyVersion,
}

/// A message from a node to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FromNode {
    /// Sent each tick.
    Report(Report),
    /// Answers a [`Propose`].
    Ack(Ack),
    /// Answers a [`Propose`], [`Commit`] or [`CampaignRequest`].
    Refuse(Refuse),
    /// Answers a [`CampaignRequest`].
    Promise(Promise),
}

impl FromNode {
    /// Returns the node that has sent it.
    #[must_use]
    pub const fn sender(&self) -> NodeId {
        match self {
            Self::Report(Report { node, .. })
            | Self::Ack(Ack { node, .. })
            | Self::Refuse(Refuse { node, .. })
            | Self::Promise(Promise { node, .. }) => *node,
        }
    }
}

/// A message from the leader to a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ToNode {
    /// The proposed grants.
    Propose(Propose),
    /// The permission to grow and renew grants.
    Commit(Commit),
    /// A new leader's request for a promise.
    CampaignRequest(CampaignRequest),
    /// The lease of one of the host's gates. Only hosts that report a gate receive it.
    Lease(GateLease),
}
