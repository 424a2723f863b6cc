//! Confirming a policy, returning to an earlier one, and the list of stored versions.

use std::future::ready;

use tokio::sync::oneshot;
use tonic::Status;
use weir_coord::zookeeper::{Revisions as _, ZooKeeperHandle};
use weir_coord_core::{record::LiveNode, trial::Trial};
use weir_model::{Policy, PolicyVersion};
use weir_proto::admin::v1;

use super::{
    Daemon, Mode,
    apply::{change_list, wait_until_active},
    experiments::{authored_policy, with_running_arms},
    lists::ListCheck,
    room::check_slots,
};
use crate::{
    rpc::{
        Reply, revisions,
        versions::{check_need, failed_change, lines, policy_status},
    },
    slots::HostSlots,
};

type ReplySender<T> = oneshot::Sender<Reply<T>>;

/// Error on a host without a fleet.
const ALONE: &str = "this host is alone: revisions are stored only in ZooKeeper";

impl Daemon {
    /// Confirms the policy that is on trial.
    pub(super) fn confirm(
        &mut self,
        request: v1::ConfirmRequest,
        reply_to: ReplySender<v1::ConfirmReply>,
    ) {
        let mode = match &mut self.mode {
            Mode::Fleet(mode) => mode,
            Mode::Alone(mode) => {
                let confirmed =
                    mode.confirm(request.version.map(PolicyVersion), &mut self.enforcement);
                return drop(reply_to.send(match confirmed {
                    Ok(PolicyVersion(version)) => Reply::Complete(v1::ConfirmReply { version }),
                    Err(status) => Reply::Refused(status),
                }));
            }
        };
        if mode.fleet.leader().is_none() {
            return drop(reply_to.send(mode.not_leader()));
        }
        let enforced = self.enforcement.policy_version();
        if let Err(status) = mode.check_time_left(enforced, self.clock.steady()) {
            return drop(reply_to.send(Reply::Refused(status)));
        }
        let zookeeper = mode.fleet.zookeeper().clone();
        tokio::spawn(async move {
            let _ = reply_to.send(match revisions::confirm(&zookeeper, request).await {
                Ok(reply) => Reply::Complete(reply),
                Err(error) => failed_change(&error),
            });
        });
    }

    /// Activates an earlier version again.
    pub(super) fn rollback(
        &mut self,
        request: v1::RollbackRequest,
        reply_to: ReplySender<v1::ApplyReply>,
    ) {
        let now = self.clock.steady();
        let mode = match self.mode {
            Mode::Fleet(ref mode) => mode,
            Mode::Alone(ref mut mode) => {
                let asked = request.version.map(PolicyVersion);
                return mode.roll_back(asked, reply_to, &mut self.enforcement, now);
            }
        };
        if mode.fleet.leader().is_none() {
            return drop(reply_to.send(mode.not_leader()));
        }
        let zookeeper = mode.fleet.zookeeper().clone();
        let check = RollbackCheck {
            in_force: authored_policy(self.policy_in_force()).into_owned(),
            trial: mode.countdown(now).map(|countdown| countdown.trial()),
            readers: mode.fleet.live().to_vec(),
            slots: self.host_slots(),
            lists: self.list_check(),
        };
        mode.portions.packets.spawn_change(async move {
            let rolled_back = roll_back(&zookeeper, request, check).await;
            let _ = reply_to.send(rolled_back.unwrap_or_else(Reply::Refused));
        });
    }

    /// Returns the stored versions, which every node can read.
    pub(super) fn history(&self, reply_to: ReplySender<v1::HistoryReply>) {
        let Some(fleet) = self.mode.fleet() else {
            let _ = reply_to.send(Reply::Refused(Status::failed_precondition(ALONE)));
            return;
        };
        let zookeeper = fleet.zookeeper().clone();
        let now = self.clock.steady();
        let trial = self.mode.countdown(now);
        tokio::spawn(async move {
            let history = revisions::history(&zookeeper, trial, now).await;
            let _ = reply_to.send(history.map_or_else(Reply::Refused, Reply::Complete));
        });
    }

    /// Returns the text of a stored version, which every node can read.
    pub(super) fn document(
        &self,
        version: PolicyVersion,
        reply_to: oneshot::Sender<Result<String, String>>,
    ) {
        let zookeeper = self.mode.fleet().map(|fleet| fleet.zookeeper().clone());
        tokio::spawn(async move {
            let _ = reply_to.send(match zookeeper {
                Some(zookeeper) => zookeeper
                    .text(version)
                    .await
                    .map_err(|error| error.to_string()),
                None => Err(ALONE.to_owned()),
            });
        });
    }
}

/// The daemon's state against which a rollback is checked.
struct RollbackCheck {
    /// The limits in force, as their author wrote them.
    in_force: Policy,
    trial: Option<Trial>,
    readers: Vec<LiveNode>,
    slots: HostSlots,
    lists: ListCheck,
}

async fn roll_back(
    zookeeper: &ZooKeeperHandle,
    request: v1::RollbackRequest,
    check: RollbackCheck,
) -> Result<Reply<v1::ApplyReply>, Status> {
    // Unreadable records must not stand in the way of a rollback; the leader's task adds arms later.
    let experiments = zookeeper.store().experiments().latest().await;
    let records = experiments.unwrap_or_default().records;
    let names_target = request.version.is_some();
    let (rollback, mut publication) =
        revisions::plan_rollback(zookeeper, request, check.trial, ready(records.clone())).await?;
    let target = rollback.target;
    let checked = weir_language::check(weir_language::splits::base(&publication.document));
    let readers = check.readers.iter().map(|live| (&live.record, None));
    check_need(checked.need.as_ref(), readers)?;
    let policy = checked.into_result().map_err(|problems| {
        let problems = lines(&problems);
        let message = format!("revision {target} is no longer a valid document:\n{problems}");
        Status::failed_precondition(message)
    })?;
    publication.document = with_running_arms(&publication.document, &records);
    // A host with too few slots must not keep a pending revision or a trial from ending.
    if !rollback.is_cancellation {
        let subject = format!("revision {target}");
        check_slots(&check.slots, &subject, &policy, &publication.document)?;
        check.lists.check_room(policy.clone()).await?;
    }
    let version = match zookeeper.publish(publication).await {
        Ok(version) => version,
        Err(error) if names_target => return Ok(failed_change(&error)),
        // The next leader may have ended a trial, so that a repetition would restore the version on trial.
        Err(error) => return Err(policy_status(&error)),
    };
    wait_until_active(zookeeper, version).await?;
    Ok(Reply::Complete(v1::ApplyReply {
        version: version.0,
        changes: change_list(&check.in_force, &policy),
        warnings: Vec::new(),
    }))
}
