//! Events and commands of the ZooKeeper shell.

use thiserror::Error;
use weir_coord_core::{
    member::Inherited,
    record::{LiveNode, PolicyRecord, Roster, StoreOutcome, TermRecord},
    trial::Trial,
};
use weir_model::{FleetId, Incarnation, NodeId, PolicyVersion, Term};

use super::{Notes, SavedTrial};

/// An event from ZooKeeper. Some events describe a state; of each such kind only the latest is kept
/// until it is read. Answers to commands are all delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "events are few, and none is stored"
)]
pub enum Event {
    /// A server answers. Kind: connection.
    Connected,
    /// No server answers. The shell keeps trying. Kind: connection.
    Disconnected,
    /// The servers cannot be used. Kind: reach.
    Unreachable {
        /// The reason for each server, with the setting to change.
        reason: String,
    },
    /// The session ended, and with it its ephemerals. Another one follows. Kind: connection.
    SessionExpired,
    /// This host cannot lead or register. Kind: refusal.
    Refused(Refusal),
    /// The last [`Event::Refused`] no longer holds. Kind: refusal.
    Accepted,
    /// This daemon has created its `live` znode. Kind: registration.
    Registered {
        /// Larger than that of every earlier registration of this node.
        incarnation: Incarnation,
    },
    /// ZooKeeper has the fleet to which this host belongs from now on. Kind: identity.
    Identity(FleetId),
    /// This host's saved state belongs to another fleet, and has to be set aside. The shell does nothing more. Kind:
    /// identity.
    ForeignState,
    /// Daemons of too old a release were registered before this one. The shell does nothing more. Kind: identity.
    OldMembers {
        /// A sentence that names them, with the remedy.
        problem: String,
    },
    /// The content of `notes`. Kind: notes.
    Notes(Notes),
    /// The content of `term`. Kind: term.
    Term {
        /// The term in force.
        record: TermRecord,
        /// The znode's version.
        version: i32,
    },
    /// The content of `roster`, in the order of node identities. Kind: members.
    Members(Roster),
    /// The content of `live`, in the order of node identities. Kind: live.
    Live(Vec<LiveNode>),
    /// The document that `policy/current` names. Kind: policy.
    Policy {
        /// Its version, never below an earlier one.
        version: PolicyVersion,
        /// Its text.
        document: String,
    },
    /// The other content of `policy/current`. Kind: record.
    PolicyRecord(PolicyRecord),
    /// A document that becomes active as soon as nodes have prepared it. Kind: next.
    NextPolicy {
        /// Its version, above that of [`Event::Policy`].
        version: PolicyVersion,
        /// Its text.
        document: String,
    },
    /// The trial of a document, before the event with that document. The document may cut this host off before
    /// [`Event::Trial`] can arrive. Kind: trial ahead.
    TrialAhead(SavedTrial),
    /// The change on trial, if there is one. Kind: trial.
    Trial(Option<Trial>),
    /// This node's candidacy has become the lowest. Kind: standing.
    Standing,
    /// This node's candidacy is not the lowest, or there is none. Kind: standing.
    NotStanding {
        /// The owner of all lower candidacies, if they have a single one.
        after: Option<NodeId>,
    },
    /// This node's candidacy is the lowest or the next, and its round trips to ZooKeeper are slow. Kind: distance.
    Distant,
    /// Answers a take-over: this node leads `record.term`.
    TakenOver {
        /// The content of `term`.
        record: TermRecord,
        /// The state that was read after `term` was written.
        inherited: Inherited,
    },
    /// Answers a take-over: this node does not lead.
    TakeOverFailed {
        /// The reason.
        reason: TakeOverFailure,
    },
    /// Answers an admission.
    Admitted {
        /// The term of the command; 0 if this node did not lead.
        term: Term,
        /// The new member.
        node: NodeId,
        /// The result.
        outcome: StoreOutcome,
    },
    /// Answers a removal.
    Removed {
        /// The term of the command; 0 if this node did not lead.
        term: Term,
        /// The member to remove.
        node: NodeId,
        /// The result.
        outcome: StoreOutcome,
    },
}

/// A reason for which a host cannot lead a fleet or join it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    /// A new `term` would start below terms that nodes have promised.
    #[error(
        "the fleet {root} was initialised, but its `term` is missing: restore it from a backup, \
         with a term above the highest in the nodes' logs"
    )]
    TermMissing {
        /// The fleet's root.
        root: String,
    },
    /// A znode contains data that Weir did not write.
    #[error("{znode} is malformed: {reason}")]
    Malformed {
        /// Its path below the fleet's root.
        znode: String,
        /// The error in its content.
        reason: String,
    },
    /// The ACL of the fleet does not admit this host.
    #[error(
        "not authorised at {root}: the secret differs from the fleet's, or `[zookeeper] auth` does; copy the \
         secret file of a member. If ZooKeeper has a snapshot from before a change of the secret, add the old \
         secret as the second line of that file"
    )]
    NotAuthorised {
        /// The fleet's root.
        root: String,
    },
    /// The members do not trust this host's secret, or it does not trust theirs.
    #[error(
        "the secret differs from that of {hosts}, so this host stays outside the fleet; copy the secret file of a \
         member, and restart weir-node"
    )]
    OtherSecret {
        /// Their names.
        hosts: String,
    },
    /// The fleet has refused this host's secret, and no member is left to compare it with.
    #[error(
        "no member runs, and the fleet has refused this host earlier since the secret differs; copy the fleet's \
         secret file if this one is wrong, and restart weir-node"
    )]
    RefusedEarlier,
    /// The members need a secret, and this host has none.
    #[error(
        "this host has no secret, but the fleet is closed on {hosts}; copy the secret file of a member, and \
         restart weir-node"
    )]
    SecretMissing {
        /// Their names.
        hosts: String,
    },
    /// This host needs a secret that some members do not have.
    #[error(
        "the fleet is open: Weir runs without a secret on {hosts}, so this host would split it. Set \
         WEIR_INSECURE=true until every host has the secret and this release, and then remove it host by host"
    )]
    FleetOpen {
        /// Their names.
        hosts: String,
    },
    /// The shared parent of all fleets has an ACL that admits only one of them.
    #[error(
        "{parent}, the parent of all fleets, is closed to this one. Open it with the credentials of \
         the fleet that created it, in zkCli.sh: `addauth digest USER:PASSWORD`, then \
         `setAcl {parent} auth::cdrwa,world:anyone:cr`"
    )]
    ParentClosed {
        /// Its path.
        parent: String,
    },
    /// The servers reject this host's credentials.
    #[error("the ZooKeeper servers refuse this host's authentication: {advice}")]
    Unauthenticated {
        /// The setting to change.
        advice: &'static str,
    },
    /// A quota is used up.
    #[error(
        "the ZooKeeper quota of {path} is used up: raise it with `setquota`, or remove it with \
         `delquota {path}`"
    )]
    Quota {
        /// The znode that has the quota.
        path: String,
    },
    /// The session cannot have ephemeral znodes.
    #[error(
        "the ZooKeeper servers create local sessions, which have no ephemeral znodes: set \
         `localSessionsUpgradingEnabled=true` in their configuration"
    )]
    LocalSession,
    /// Another refusal of a server.
    #[error("ZooKeeper refuses {path}: {reason}")]
    Server {
        /// The znode of the request.
        path: String,
        /// The server's reason, and the setting to change.
        reason: String,
    },
    /// ZooKeeper has another fleet than that of this host's saved state.
    #[error(
        "the state directory belongs to another fleet than the one at {root}, so this host stays outside it. Check \
         `[zookeeper] servers`. If that fleet works and this host has come alone, it joins by itself in a moment. \
         Otherwise, to join it, stop the daemon and move its state directory away"
    )]
    OtherFleet {
        /// The fleet's root.
        root: String,
    },
    /// Another process on this host has registered under this node's identity.
    #[error("another process on this host registered as {node}: two daemons use one identity")]
    Displaced {
        /// The identity.
        node: NodeId,
    },
    /// Another host is registered under this node's identity.
    #[error(
        "another host is registered as {node}: {name} at {address}. If one is a copy of the other, \
         give the copy a machine id of its own (`rm /etc/machine-id && systemd-machine-id-setup`) \
         or a `node.id`, and empty its state directory. If it is this host before a reboot, or \
         before its address was changed, that registration ends with its ZooKeeper session"
    )]
    DuplicateIdentity {
        /// The identity.
        node: NodeId,
        /// The other host's name.
        name: String,
        /// Address of its gRPC service, `host:port`.
        address: String,
    },
}

/// The reason of a failed take-over.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TakeOverFailure {
    /// This node has no candidacy.
    #[error("this node's candidacy is gone")]
    NoCandidacy,
    /// Another node wrote `term` first.
    #[error("another node took over first")]
    Superseded,
    /// The state of the fleet does not allow a leader.
    #[error(transparent)]
    Refused(Refusal),
    /// ZooKeeper did not answer in time. The term may be taken; a retry is safe.
    #[error("ZooKeeper did not confirm the result: {0}")]
    Unknown(String),
}

/// Too many commands of one kind are waiting. Nothing was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("too many commands are waiting for ZooKeeper")]
pub struct Busy;

impl Event {
    /// Returns the kind of a state event, of which the latest replaces earlier ones; `None` for
    /// answers.
    pub(super) fn kind(&self) -> Option<Kind> {
        Some(match self {
            Self::Connected | Self::Disconnected | Self::SessionExpired => Kind::Connection,
            Self::Unreachable { .. } => Kind::Reach,
            Self::Refused(_) | Self::Accepted => Kind::Refusal,
            Self::Registered { .. } => Kind::Registration,
            Self::Identity(_) | Self::ForeignState | Self::OldMembers { .. } => Kind::Identity,
            Self::Notes(_) => Kind::Notes,
            Self::Term { .. } => Kind::Term,
            Self::Members(_) => Kind::Members,
            Self::Live(_) => Kind::Live,
            Self::Policy { .. } => Kind::Policy,
            Self::PolicyRecord(_) => Kind::PolicyRecord,
            Self::NextPolicy { .. } => Kind::NextPolicy,
            Self::TrialAhead(_) => Kind::TrialAhead,
            Self::Trial(_) => Kind::Trial,
            Self::Standing | Self::NotStanding { .. } => Kind::Standing,
            Self::Distant => Kind::Distance,
            Self::TakenOver { .. }
            | Self::TakeOverFailed { .. }
            | Self::Admitted { .. }
            | Self::Removed { .. } => return None,
        })
    }
}

/// The subject of a state event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Connection,
    Reach,
    Refusal,
    Registration,
    Identity,
    Notes,
    Term,
    Members,
    Live,
    Policy,
    PolicyRecord,
    NextPolicy,
    TrialAhead,
    Trial,
    Standing,
    Distance,
}
