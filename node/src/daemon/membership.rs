//! Draining and removing members.

use std::time::{Duration, Instant};

use tokio::{
    sync::{oneshot, watch},
    time::timeout,
};
use tonic::Status;
use weir_coord::{fleet::Fleet, zookeeper::RosterError};
use weir_coord_core::record::MemberRecord;
use weir_model::{Nanos, NodeId, Term};
use weir_proto::admin::v1;

use super::{Daemon, FleetMode, Mode};
use crate::rpc::{Leader, Reply, unknown_result};

type ReplySender<T> = oneshot::Sender<Reply<T>>;

/// Time that a request waits until the roster shows the result, beside the leases that have to end first.
const ROSTER_TIMEOUT: Duration = Duration::from_secs(4);
/// The longest such wait of a leader, within the time limit of a forwarded request.
const MAX_LEADER_WAIT: Duration = Duration::from_secs(9);
/// The leases that the removal of a host without power may take: an election, the host's grants, and a change of voters.
const POWER_OFF_LEASES: u32 = 5;
/// The longest wait for it, so that the reply arrives within the default `--timeout` of `weir`.
const MAX_POWER_OFF_WAIT: Duration = Duration::from_secs(18);
/// Error on a host without a fleet.
const ALONE: &str = "this host is alone: there are no members";

/// A request that a leader has begun. It is lost with the term, and therefore repeated in the next one.
pub(super) struct RosterChange {
    member: MemberRecord,
    kind: ChangeKind,
    /// The term of the latest attempt.
    term: Option<Term>,
    until: Instant,
}

enum ChangeKind {
    Drain(bool, ReplySender<v1::DrainReply>),
    Remove(ReplySender<v1::RemoveReply>),
}

impl RosterChange {
    fn new(member: MemberRecord, kind: ChangeKind, fleet: &Fleet) -> Self {
        let until = Instant::now() + MAX_LEADER_WAIT.min(ROSTER_TIMEOUT + fleet.lease());
        Self {
            member,
            kind,
            term: None,
            until,
        }
    }

    /// Takes the next step. Returns the request while it has no reply.
    fn step(mut self, fleet: &mut Fleet, elsewhere: Option<Leader>, now: Nanos) -> Option<Self> {
        let node = self.member.node;
        let is_drained = fleet
            .members()
            .iter()
            .find(|member| member.node == node)
            .map(|member| member.is_drained);
        let term = fleet.leader().map(|leader| leader.term());
        let is_late = Instant::now() >= self.until;
        let reply_node = Some(to_node(&self.member));
        // The client may have gone away, so errors of `send` are ignored.
        match (self.kind, elsewhere) {
            (ChangeKind::Drain(wanted, reply_to), _) if is_drained == Some(wanted) => {
                drop(reply_to.send(Reply::Complete(v1::DrainReply {
                    node: reply_node,
                    was_drained: self.member.is_drained,
                })));
            }
            (ChangeKind::Remove(reply_to), _) if is_drained.is_none() => {
                drop(reply_to.send(Reply::Complete(v1::RemoveReply { node: reply_node })))
            }
            (ChangeKind::Drain(_, reply_to), Some(leader)) => {
                drop(reply_to.send(Reply::NotLeader(leader)))
            }
            (ChangeKind::Remove(reply_to), Some(leader)) => {
                drop(reply_to.send(Reply::NotLeader(leader)))
            }
            (ChangeKind::Drain(_, reply_to), None) if is_late => {
                drop(reply_to.send(Reply::Refused(unknown_result(
                    "the roster has not changed yet. Is ZooKeeper reachable?",
                ))));
            }
            (ChangeKind::Remove(reply_to), None) if is_late => {
                let hint = "it has not acknowledged yet that it gave its floors back, and the present leader removes it as soon \
                            as it does; if it has no power, use `--powered-off`";
                drop(reply_to.send(still_a_member(&self.member, hint)));
            }
            (kind, None) => {
                if term.is_some() && term != self.term {
                    match kind {
                        ChangeKind::Drain(wanted, _) => fleet.drain(node, wanted, now),
                        ChangeKind::Remove(_) => fleet.remove(node, now),
                    }
                }
                (self.kind, self.term) = (kind, term);
                return Some(self);
            }
        }
        None
    }
}

impl FleetMode {
    /// Begins, repeats and answers the requests that change the roster. Call it with each tick.
    pub(super) fn follow_roster_changes(&mut self, now: Nanos) {
        for change in std::mem::take(&mut self.roster_changes) {
            let elsewhere = self.remote_leader();
            self.roster_changes
                .extend(change.step(&mut self.fleet, elsewhere, now));
        }
    }
}

impl Daemon {
    /// Tells a member to give its share back, or to take one again.
    pub(super) fn drain(
        &mut self,
        request: v1::DrainRequest,
        reply_to: ReplySender<v1::DrainReply>,
    ) {
        let now = self.clock.steady();
        let (mode, member) = match self.member(&request.node) {
            Ok(found) => found,
            Err(status) => return drop(reply_to.send(Reply::Refused(status))),
        };
        let fleet = &mode.fleet;
        if fleet.leader().is_none() {
            let _ = reply_to.send(mode.not_leader());
            return;
        }
        let change = RosterChange::new(member, ChangeKind::Drain(!request.undo, reply_to), fleet);
        mode.roster_changes.push(change);
        mode.follow_roster_changes(now);
    }

    /// Removes a member from the fleet.
    pub(super) fn remove(
        &mut self,
        request: v1::RemoveRequest,
        reply_to: ReplySender<v1::RemoveReply>,
    ) {
        let now = self.clock.steady();
        let (mode, member) = match self.member(&request.node) {
            Ok(found) => found,
            Err(status) => return drop(reply_to.send(Reply::Refused(status))),
        };
        let fleet = &mode.fleet;
        let node = member.node;
        if fleet.members().len() == 1 {
            let _ = reply_to.send(Reply::Refused(Status::failed_precondition(format!(
                "{} is the only member. Stop its daemon instead, and run `weir-node --detach` there to \
                 remove its limits",
                member.name
            ))));
            return;
        }
        if request.powered_off {
            if fleet.live().iter().any(|live| live.record.node == node) {
                let _ = reply_to.send(Reply::Refused(Status::failed_precondition(format!(
                    "{} is registered as running: power it off first, or remove it without \
                     `--powered-off`",
                    member.name
                ))));
                return;
            }
            // A fleet without a majority of its voters has no leader that could remove the member.
            let (zookeeper, members) = (fleet.zookeeper().clone(), fleet.watch_members());
            let patience =
                (ROSTER_TIMEOUT + fleet.lease() * POWER_OFF_LEASES).min(MAX_POWER_OFF_WAIT);
            tokio::spawn(async move {
                let _ = reply_to.send(match zookeeper.power_off(node).await {
                    Ok(()) => wait_until_removed(members, &member, patience).await,
                    Err(error) => Reply::Refused(roster_status(&error)),
                });
            });
            return;
        }
        if fleet.leader().is_none() {
            let _ = reply_to.send(mode.not_leader());
            return;
        }
        let running = fleet.live().iter().map(|live| live.record.node);
        let is_member = |node: &NodeId| fleet.members().iter().any(|one| one.node == *node);
        if running.filter(is_member).eq([node]) {
            let _ = reply_to.send(Reply::Refused(Status::failed_precondition(format!(
                "{} is the only member that runs, so no other can take its vote. Start another host first",
                member.name
            ))));
            return;
        }
        let change = RosterChange::new(member, ChangeKind::Remove(reply_to), fleet);
        mode.roster_changes.push(change);
        mode.follow_roster_changes(now);
    }

    /// Returns the fleet, and its member with this name or identity.
    fn member(&mut self, wanted: &str) -> Result<(&mut FleetMode, MemberRecord), Status> {
        let Mode::Fleet(mode) = &mut self.mode else {
            return Err(Status::failed_precondition(ALONE));
        };
        let id = wanted.parse().ok().map(NodeId);
        let is_meant = |member: &&MemberRecord| Some(member.node) == id || member.name == wanted;
        let mut found = mode.fleet.members().iter().filter(is_meant);
        match (found.next(), found.next()) {
            (Some(member), None) => {
                let member = member.clone();
                Ok((mode, member))
            }
            (Some(_), Some(_)) => Err(Status::failed_precondition(format!(
                "several members are called {wanted:?}: use the identity, which `weir nodes --json` \
                 shows"
            ))),
            (None, _) => Err(Status::not_found(format!(
                "no member is called {wanted:?}; `weir status` lists them"
            ))),
        }
    }
}

async fn wait_until_removed(
    mut members: watch::Receiver<Vec<MemberRecord>>,
    member: &MemberRecord,
    patience: Duration,
) -> Reply<v1::RemoveReply> {
    let is_gone =
        |members: &Vec<MemberRecord>| members.iter().all(|other| other.node != member.node);
    match timeout(patience, members.wait_for(is_gone)).await {
        Ok(Ok(_)) => Reply::Complete(v1::RemoveReply {
            node: Some(to_node(member)),
        }),
        _ => still_a_member(member, "it is removed as soon as there is a leader"),
    }
}

fn still_a_member(member: &MemberRecord, hint: &str) -> Reply<v1::RemoveReply> {
    Reply::Refused(Status::failed_precondition(format!(
        "{} is still a member: {hint}",
        member.name
    )))
}

fn to_node(member: &MemberRecord) -> v1::Node {
    v1::Node::new(member.node, member.name.clone(), "")
}

fn roster_status(error: &RosterError) -> Status {
    let message = error.to_string();
    match error {
        RosterError::NoSuchMember(_) => Status::not_found(message),
        RosterError::Lock(_) | RosterError::Busy(_) | RosterError::Refused(_) => {
            Status::unavailable(message)
        }
        RosterError::Unknown(_) => unknown_result(message),
    }
}
