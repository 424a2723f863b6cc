//! The register: the small state that the leader replicates to a majority of voters.
//!
//! It holds the leader's *ledger*: an upper bound for what each node may spend of each limit, now
//! or later. The next leader adopts it.

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{
    amount::{Amount, Scale},
    identity::{Generation, LimitId, NodeId, PolicyVersion, Term},
    partition::Table,
    shared::Shared,
};

/// The upper bound for what each node may spend under this proposal and all earlier ones.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Register {
    /// The term of the leader that wrote it.
    pub term: Term,
    /// The proposal that it covers.
    pub generation: Generation,
    /// The longest lease of any grant that it covers.
    pub lease: Duration,
    /// The policy under which it was written. A leader with an older policy has to wait for this
    /// one.
    #[serde(default)]
    pub policy: PolicyVersion,
    /// One entry for each node, ordered by node identity.
    pub nodes: Vec<NodeEnvelope>,
}

/// One node of an [`Register`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeEnvelope {
    /// The node.
    pub node: NodeId,
    /// The upper bound for each limit, ordered by limit identity.
    pub limits: Vec<LimitEnvelope>,
}

/// One limit of a [`NodeEnvelope`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LimitEnvelope {
    /// The limit.
    pub limit: LimitId,
    /// The units of `amount`; a later policy may use others.
    pub scale: Scale,
    /// The upper bound, floor included.
    pub amount: Amount,
    /// The part that does not expire: the largest floor that the node has not given up.
    pub floor: Amount,
}

/// The change of the register with one proposal, sent with that proposal.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RegisterUpdate {
    /// The generation of the same term on which the update is based: `nodes` has all changes since.
    /// `None` if `nodes` is complete.
    pub base: Option<Generation>,
    /// The longest lease, as in [`Register::lease`].
    pub lease: Duration,
    /// The entries that changed since `base`, with their new values.
    pub nodes: Vec<NodeEnvelope>,
    /// The whole partition table, if the voter may lack it.
    pub partitions: Option<Shared<Table>>,
}
