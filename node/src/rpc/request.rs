//! Requests to the daemon's loop, and its replies.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use tokio::sync::{mpsc, oneshot};
use weir_experiment::Report;
use weir_model::{NodeId, PolicyVersion, experiment::Record, prefix::Prefix};
use weir_proto::admin::v1;
use weir_traffic::history::Tally;

/// Maximum number of requests that wait for the daemon. Further callers wait to send theirs.
pub const MAX_WAITING_REQUESTS: usize = 64;

/// A request to the daemon's loop.
#[derive(Debug)]
pub enum DaemonRequest {
    /// Apply a document.
    Apply(v1::ApplyRequest, oneshot::Sender<Reply<v1::ApplyReply>>),
    /// Confirm the version on trial.
    Confirm(v1::ConfirmRequest, oneshot::Sender<Reply<v1::ConfirmReply>>),
    /// Return to an earlier version.
    Rollback(v1::RollbackRequest, oneshot::Sender<Reply<v1::ApplyReply>>),
    /// List the stored versions.
    History(oneshot::Sender<Reply<v1::HistoryReply>>),
    /// Drain a member, or undo that.
    Drain(v1::DrainRequest, oneshot::Sender<Reply<v1::DrainReply>>),
    /// Remove a member from the fleet.
    Remove(v1::RemoveRequest, oneshot::Sender<Reply<v1::RemoveReply>>),
    /// Audit the protection of the fleet. A host alone has none.
    Audit(oneshot::Sender<Option<v1::AuditReply>>),
    /// Get the state of the fleet.
    Status(oneshot::Sender<Reply<v1::StatusReply>>),
    /// Get all limits with their heaviest sources.
    Limits {
        /// Maximum number of sources for each limit; 0 for none.
        top: usize,
        /// The channel for the reply.
        reply_to: oneshot::Sender<Reply<v1::LimitsReply>>,
    },
    /// Get all limits with the rates of the last second on this host.
    LastSecond(oneshot::Sender<v1::LimitsReply>),
    /// Get the data of a live view.
    Overview(
        v1::OverviewRequest,
        oneshot::Sender<Reply<v1::OverviewReply>>,
    ),
    /// Explain why a source is, or is not, being dropped on this host.
    Explain {
        /// The source.
        source: IpAddr,
        /// True if the caller may learn its arms in experiments.
        shows_arms: bool,
        /// The receiver of the reply.
        reply_to: oneshot::Sender<v1::ExplainReply>,
    },
    /// Get the traffic that was offered to each limit on this host.
    Demand(oneshot::Sender<v1::DemandReply>),
    /// Get the last minutes of a limit on this host; `None` if it has no history.
    TimeLine(String, oneshot::Sender<Option<TimeLine>>),
    /// Take the traffic of each limit on this host since the previous such request.
    PacketStep(oneshot::Sender<PacketStep>),
    /// Get the text of a stored version.
    Document(PolicyVersion, oneshot::Sender<Result<String, String>>),
    /// Get all nodes.
    Nodes(oneshot::Sender<Reply<v1::NodesReply>>),
    /// Get the latest experiments.
    Experiments(oneshot::Sender<ExperimentsReply>),
    /// Drop the packets of these addresses for a time.
    Drop(Vec<Offender>),
    /// End the drops of the offenders with these prefixes, and list them.
    Release(BTreeSet<Prefix>, oneshot::Sender<Vec<v1::Ban>>),
    /// Lift this host's bans by `ban_for` of these prefixes, and list them.
    LiftLimitBans(BTreeSet<Prefix>, oneshot::Sender<Vec<v1::Ban>>),
    /// Get this host's bans by `ban_for`.
    LimitBans(oneshot::Sender<Vec<(Prefix, v1::Ban)>>),
    /// Get the metrics.
    Metrics(oneshot::Sender<String>),
    /// Check that the daemon's loop runs.
    Alive(oneshot::Sender<()>),
    /// Check that the host enforces a policy and has a grant; the error describes what is missing.
    Ready(oneshot::Sender<Result<(), &'static str>>),
}

impl DaemonRequest {
    /// Returns true for an operator's change of the limits or the members.
    pub(crate) const fn is_change(&self) -> bool {
        matches!(
            self,
            Self::Apply(..)
                | Self::Confirm(..)
                | Self::Rollback(..)
                | Self::Drain(..)
                | Self::Remove(..)
        )
    }
}

/// Returns the status of a change that may be stored. gRPC gives that meaning to `DEADLINE_EXCEEDED`, whereas `weir`
/// advises to repeat a command after `UNAVAILABLE`.
pub(crate) fn unknown_result(cause: impl Into<String>) -> tonic::Status {
    tonic::Status::deadline_exceeded(cause)
}

/// Experiments with their reports, or the reason why they cannot be read.
pub type ExperimentsReply = Result<Vec<(Record, Option<Report>)>, String>;

/// An address that a request limit with `drop_for` has refused without a pause.
#[derive(Clone, Debug)]
pub struct Offender {
    /// The address; in IPv6 it stands for its /64.
    pub address: IpAddr,
    /// The name of the request limit.
    pub limit: String,
    /// The time for which its packets are dropped.
    pub drop_for: Duration,
}

/// The last minutes of a limit on one host.
#[derive(Clone, Debug, Default)]
pub struct TimeLine {
    /// Periods with a constant rate, oldest first: length in seconds, and tokens per second that arrived.
    pub spans: Vec<(f32, f32)>,
    /// Whole minutes, latest first.
    pub minutes: Vec<v1::PastMinute>,
}

/// The leader and its address.
#[derive(Clone, Debug)]
pub struct Leader {
    /// The leader's identity.
    pub node: NodeId,
    /// The `host:port` of its gRPC service.
    pub address: String,
}

/// The daemon's reply.
#[derive(Debug)]
pub enum Reply<T> {
    /// A complete reply.
    Complete(T),
    /// This node's own data. The leader at this address has more, if it can be reached.
    LocalOnly(T, Leader),
    /// No data: only the leader at this address can answer.
    NotLeader(Leader),
    /// No data: only a leader can answer, and there is none, or its term ended before the change.
    NoLeader,
    /// The request was refused.
    Refused(tonic::Status),
}

/// The channel for requests to the daemon.
pub type RequestSender = mpsc::Sender<DaemonRequest>;

/// Sends a request and waits for the reply; `None` if the daemon has ended.
pub(crate) async fn ask<T>(
    request_sender: RequestSender,
    request: impl FnOnce(oneshot::Sender<T>) -> DaemonRequest,
) -> Option<T> {
    let (reply_to, reply) = oneshot::channel();
    request_sender.send(request(reply_to)).await.ok()?;
    reply.await.ok()
}

/// The daemon's part of one step of the history.
#[derive(Debug)]
pub struct PacketStep {
    /// The traffic of each limit since the previous step, by subject.
    pub(crate) tallies: BTreeMap<String, Tally>,
    /// The version of the limits file in force.
    pub(crate) version: u64,
    /// The leader's name.
    pub(crate) leader: Option<String>,
}
