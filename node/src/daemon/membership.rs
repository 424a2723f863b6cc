//! Draining and removing members.

use std::time::Duration;

use tokio::{
    sync::{oneshot, watch},
    time::timeout,
};
use tonic::Status;
use weir_coord::{fleet::Fleet, zookeeper::RosterError};
use weir_coord_core::record::MemberRecord;
use weir_model::NodeId;
use weir_proto::admin::v1;

use super::{Coordination, Daemon};
use crate::serve::{Leader, Reply};

type ReplySender<T> = oneshot::Sender<Reply<T>>;

/// Time that a request waits until the roster shows the result.
const ROSTER_TIMEOUT: Duration = Duration::from_secs(6);
/// Error on a host without a fleet.
const ALONE: &str = "this host is alone: there are no members";

impl Daemon {
    /// Tells a member to give its share back, or to take one again.
    pub(super) fn drain(
        &mut self,
        request: v1::DrainRequest,
        reply_to: ReplySender<v1::DrainReply>,
    ) {
        let (elsewhere, now) = (self.remote_leader(), self.clock.steady());
        let (fleet, member) = match self.member(&request.node) {
            Ok(found) => found,
            Err(status) => {
                let _ = reply_to.send(Reply::Refused(status));
                return;
            }
        };
        if fleet.leader().is_none() {
            let _ = reply_to.send(not_leader(elsewhere));
            return;
        }
        let wanted = !request.undo;
        fleet.drain(member.node, wanted, now);
        let members = fleet.watch_members();
        tokio::spawn(async move {
            let node = member.node;
            let is_done = |members: &Vec<MemberRecord>| {
                let mut members = members.iter();
                members.any(|member| member.node == node && member.is_drained == wanted)
            };
            let _ = reply_to.send(if wait_for_roster(members, is_done).await {
                Reply::Complete(v1::DrainReply {
                    node: Some(to_node(&member)),
                    was_drained: member.is_drained,
                })
            } else {
                Reply::Refused(Status::unavailable(
                    "the roster has not changed yet; Weir keeps trying. Is ZooKeeper reachable?",
                ))
            });
        });
    }

    /// Removes a member from the fleet.
    pub(super) fn remove(
        &mut self,
        request: v1::RemoveRequest,
        reply_to: ReplySender<v1::RemoveReply>,
    ) {
        let (elsewhere, now) = (self.remote_leader(), self.clock.steady());
        let (fleet, member) = match self.member(&request.node) {
            Ok(found) => found,
            Err(status) => {
                let _ = reply_to.send(Reply::Refused(status));
                return;
            }
        };
        let node = member.node;
        if fleet.members().len() == 1 {
            let _ = reply_to.send(Reply::Refused(Status::failed_precondition(format!(
                "{} is the only member. Stop its daemon instead, and run `weir-node --detach` there to \
                 remove its limits",
                member.name
            ))));
            return;
        }
        let members = fleet.watch_members();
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
            let zookeeper = fleet.zookeeper().clone();
            tokio::spawn(async move {
                let _ = reply_to.send(match zookeeper.power_off(node).await {
                    Ok(()) => {
                        wait_until_removed(
                            members,
                            &member,
                            "it is removed as soon as there is a leader",
                        )
                        .await
                    }
                    Err(error) => Reply::Refused(roster_status(&error)),
                });
            });
            return;
        }
        if fleet.leader().is_none() {
            let _ = reply_to.send(not_leader(elsewhere));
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
        fleet.remove(node, now);
        tokio::spawn(async move {
            let hint = "it has not acknowledged yet that it gave its floors back, and is removed as soon \
                        as it does; if it has no power, use `--powered-off`";
            let _ = reply_to.send(wait_until_removed(members, &member, hint).await);
        });
    }

    /// Returns the fleet, and its member with this name or identity.
    fn member(&mut self, wanted: &str) -> Result<(&mut Fleet, MemberRecord), Status> {
        let Coordination::Fleet(fleet) = &mut self.coordination else {
            return Err(Status::failed_precondition(ALONE));
        };
        let id = wanted.parse().ok().map(NodeId);
        let is_meant = |member: &&MemberRecord| Some(member.node) == id || member.name == wanted;
        let mut found = fleet.members().iter().filter(is_meant);
        match (found.next(), found.next()) {
            (Some(member), None) => {
                let member = member.clone();
                Ok((fleet, member))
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

fn not_leader<T>(elsewhere: Option<Leader>) -> Reply<T> {
    match elsewhere {
        Some(leader) => Reply::NotLeader(leader),
        None => Reply::NoLeader,
    }
}

async fn wait_until_removed(
    members: watch::Receiver<Vec<MemberRecord>>,
    member: &MemberRecord,
    hint: &str,
) -> Reply<v1::RemoveReply> {
    let node = member.node;
    let is_gone = |members: &Vec<MemberRecord>| members.iter().all(|other| other.node != node);
    if wait_for_roster(members, is_gone).await {
        return Reply::Complete(v1::RemoveReply {
            node: Some(to_node(member)),
        });
    }
    let name = &member.name;
    Reply::Refused(Status::failed_precondition(format!(
        "{name} is still a member: {hint}"
    )))
}

/// Waits for a state of the roster; false if it took too long.
async fn wait_for_roster(
    mut members: watch::Receiver<Vec<MemberRecord>>,
    is_done: impl FnMut(&Vec<MemberRecord>) -> bool,
) -> bool {
    let reached = timeout(ROSTER_TIMEOUT, members.wait_for(is_done)).await;
    matches!(reached, Ok(Ok(_)))
}

fn to_node(member: &MemberRecord) -> v1::Node {
    v1::Node::new(member.node, member.name.clone(), "")
}

fn roster_status(error: &RosterError) -> Status {
    let message = error.to_string();
    match error {
        RosterError::NoSuchMember(_) => Status::not_found(message),
        RosterError::Lock(_) | RosterError::Busy(_) | RosterError::Unknown(_) => {
            Status::unavailable(message)
        }
    }
}
