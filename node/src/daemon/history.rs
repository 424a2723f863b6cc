//! Confirming a policy, returning to an earlier one, and the list of stored versions.

use tokio::sync::oneshot;
use tonic::Status;
use weir_coord::{
    fleet::Fleet,
    zookeeper::{NO_LIMITS, PolicyError, Publication, ZooKeeperHandle},
};
use weir_coord_core::record::LiveNode;
use weir_model::{Policy, PolicyVersion, time::millis};
use weir_proto::admin::v1;

use super::{
    Coordination, Daemon,
    apply::{change_list, wait_until_active},
    experiments::{authored_policy, with_running_arms},
    lists::ListCheck,
    room::check_slots,
};
use crate::{
    rpc::{
        Reply, author,
        versions::{
            check_need, check_rollback, entry_to_proto, failed_change, lines, policy_status,
        },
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
        if matches!(self.coordination, Coordination::Embedded { .. }) {
            let _ = reply_to.send(
                match self.confirm_local(request.version.map(PolicyVersion)) {
                    Ok(PolicyVersion(version)) => Reply::Complete(v1::ConfirmReply { version }),
                    Err(status) => Reply::Refused(status),
                },
            );
            return;
        }
        let Some((zookeeper, reply_to)) = self.require_leader(reply_to) else {
            return;
        };
        if let Err(status) = self.check_time_left() {
            return drop(reply_to.send(Reply::Refused(status)));
        }
        tokio::spawn(async move {
            let version = request.version.map(PolicyVersion);
            let by = request.author.and_then(author::from_proto);
            let _ = reply_to.send(match zookeeper.confirm(version, by).await {
                Ok(PolicyVersion(version)) => Reply::Complete(v1::ConfirmReply { version }),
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
        if matches!(self.coordination, Coordination::Embedded { .. }) {
            return self.roll_back_local(request.version.map(PolicyVersion), reply_to);
        }
        let Some((zookeeper, reply_to)) = self.require_leader(reply_to) else {
            return;
        };
        let in_force = authored_policy(self.policy_in_force()).into_owned();
        let readers = self.coordination.fleet().map_or(&[][..], Fleet::live);
        let readers = readers.to_vec();
        let room = (self.host_slots(), self.list_check());
        let is_on_trial = self.trial().is_some();
        self.packet_portion.spawn_change(async move {
            let rolled_back = roll_back(
                &zookeeper,
                (&in_force, &readers),
                room,
                request,
                is_on_trial,
            )
            .await;
            let _ = reply_to.send(rolled_back.unwrap_or_else(Reply::Refused));
        });
    }

    /// Returns the stored versions, which every node can read.
    pub(super) fn history(&self, reply_to: ReplySender<v1::HistoryReply>) {
        let Some(fleet) = self.coordination.fleet() else {
            let _ = reply_to.send(Reply::Refused(Status::failed_precondition(ALONE)));
            return;
        };
        let zookeeper = fleet.zookeeper().clone();
        let trial = self.trial();
        tokio::spawn(async move {
            let _ = reply_to.send(match zookeeper.history().await {
                Ok(entries) => {
                    let versions = entries.into_iter().map(|entry| {
                        let trial = trial.as_ref();
                        let waits = trial.filter(|trial| trial.version == entry.version.0);
                        entry_to_proto(&entry, waits.and_then(|trial| trial.confirm_within_ms))
                    });
                    Reply::Complete(v1::HistoryReply {
                        versions: versions.collect(),
                    })
                }
                Err(error) => Reply::Refused(policy_status(&error)),
            });
        });
    }

    /// Returns the text of a stored version, which every node can read.
    pub(super) fn document(
        &self,
        version: PolicyVersion,
        reply_to: oneshot::Sender<Result<String, String>>,
    ) {
        let zookeeper = self
            .coordination
            .fleet()
            .map(|fleet| fleet.zookeeper().clone());
        tokio::spawn(async move {
            let _ = reply_to.send(match zookeeper {
                Some(zookeeper) => zookeeper
                    .document(version)
                    .await
                    .map_err(|error| error.to_string()),
                None => Err(ALONE.to_owned()),
            });
        });
    }

    /// Returns the version that is on trial, as far as this node knows.
    pub(super) fn trial(&self) -> Option<v1::Version> {
        let trial = match self.coordination.fleet() {
            Some(fleet) => {
                (fleet.trial()).or_else(|| self.trial_watch.unrecorded(self.clock.steady()))?
            }
            None => self.local_trial.as_ref()?,
        };
        Some(v1::Version {
            version: trial.version().0,
            in_force: true,
            confirm_within_ms: Some(millis(trial.left(self.clock.steady()))),
            ..v1::Version::default()
        })
    }

    /// Returns ZooKeeper's handle if this node leads. Otherwise replies with the leader's address.
    fn require_leader<T>(
        &self,
        reply_to: ReplySender<T>,
    ) -> Option<(ZooKeeperHandle, ReplySender<T>)> {
        let fleet = self.coordination.fleet();
        if let Some(fleet) = fleet.filter(|fleet| fleet.leader().is_some()) {
            return Some((fleet.zookeeper().clone(), reply_to));
        }
        let refused = match self.remote_leader() {
            Some(leader) => Reply::NotLeader(leader),
            None => Reply::NoLeader,
        };
        let _ = reply_to.send(refused);
        None
    }
}

async fn roll_back(
    zookeeper: &ZooKeeperHandle,
    (before, readers): (&Policy, &[LiveNode]),
    (slots, lists): (HostSlots, ListCheck),
    request: v1::RollbackRequest,
    is_on_trial: bool,
) -> Result<Reply<v1::ApplyReply>, Status> {
    let current = zookeeper
        .in_force()
        .await
        .map_err(|error| policy_status(&error))?;
    // A pending version is cancelled by storing the active one again.
    let is_coming = current.next.is_some();
    let last = if is_coming {
        current.version
    } else {
        current.before
    };
    // Unreadable records must not stand in the way of a rollback; the leader's task adds arms later.
    let records = zookeeper
        .store()
        .experiments()
        .latest()
        .await
        .unwrap_or_default()
        .records;
    if request.version.is_none() && !is_on_trial && !is_coming {
        check_rollback(&records, true)?;
    }
    let target = request.version.map_or(last, PolicyVersion);
    if target == current.version && target > PolicyVersion(0) && !is_coming {
        let already = format!("revision {target} is in force already");
        return Err(Status::failed_precondition(already));
    }
    let document = match target {
        // Only a first policy that is pending or on trial is rolled back to no limits.
        PolicyVersion(0) if is_on_trial || is_coming => NO_LIMITS.to_owned(),
        PolicyVersion(0) => return Err(policy_status(&PolicyError::NothingBefore)),
        version => {
            let document = zookeeper.document(version).await;
            document.map_err(|error| policy_status(&error))?
        }
    };
    let checked = weir_language::check(weir_language::splits::base(&document));
    check_need(
        checked.need.as_ref(),
        readers.iter().map(|live| (&live.record, None)),
    )?;
    let policy = checked.into_result().map_err(|problems| {
        let problems = lines(&problems);
        let message = format!("revision {target} is no longer a valid document:\n{problems}");
        Status::failed_precondition(message)
    })?;
    let stored = with_running_arms(&document, &records);
    // A host with too few slots must not keep a pending revision or a trial from ending.
    if target != last || !(is_coming || is_on_trial) {
        check_slots(&slots, &format!("revision {target}"), &policy, &stored)?;
        lists.check_room(policy.clone()).await?;
    }
    let publication = Publication {
        ends_trial: true,
        origin: author::origin(request.author, Some(target)),
        ..Publication::new(stored, current.version)
    };
    let version = match zookeeper.publish(publication).await {
        Ok(version) => version,
        Err(error) if request.version.is_some() => return Ok(failed_change(&error)),
        // The next leader may have ended a trial, so that a repetition would restore the version on trial.
        Err(error) => return Err(policy_status(&error)),
    };
    wait_until_active(zookeeper, version).await?;
    Ok(Reply::Complete(v1::ApplyReply {
        version: version.0,
        changes: change_list(before, &policy),
        warnings: Vec::new(),
    }))
}
