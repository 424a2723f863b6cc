//! Applies a limits document.

use std::time::Duration;

use tokio::{sync::oneshot, time::timeout};
use tonic::Status;
use tracing::{field::Empty, info_span};
use weir_coord::{
    fleet::Fleet,
    traces::TARGET,
    zookeeper::{PolicyError, Publication, Revisions as _, ZooKeeperHandle},
};
use weir_language::{Outcome, Severity, splits};
use weir_model::{
    Policy, PolicyDocument, PolicyVersion, change::changes, names::join_names,
    policy::MIN_LEASES_TO_FORGET,
};
use weir_proto::admin::v1;

use super::{
    Daemon, Mode,
    experiments::{authored_policy, check_trial, with_running_arms},
    lists::ListCheck,
    room::check_slots,
};
use crate::rpc::{
    Reply, author,
    versions::{
        change_to_proto, check_need, failed_change, lines, lost_state, policy_status,
        rollout_warning, trial_time,
    },
};

/// Time that a request waits until its document is active.
const ACTIVATION_TIMEOUT: Duration = Duration::from_secs(8);

pub(super) type ReplySender = oneshot::Sender<Reply<v1::ApplyReply>>;

impl Daemon {
    /// Checks a document, lists its changes and, unless the request is a dry run, stores it. The reply follows
    /// once the document is active.
    pub(super) fn apply(&mut self, request: v1::ApplyRequest, reply_to: ReplySender) {
        let (checked, document) = self.completed(&request);
        let mut warnings: Vec<String> = checked
            .problems
            .iter()
            .filter(|problem| problem.severity == Severity::Warning)
            .map(ToString::to_string)
            .collect();
        let need = checked.need.clone();
        let policy = match checked.into_result() {
            Ok(policy) => policy,
            Err(problems) => {
                let _ = reply_to.send(Reply::Refused(Status::invalid_argument(lines(&problems))));
                return;
            }
        };
        let trial = match trial_time(request.confirm_within_ms) {
            Ok(trial) => trial,
            Err(status) => return drop(reply_to.send(Reply::Refused(status))),
        };
        // The leader may be one of the daemons that cannot read the document.
        let readers = self.mode.fleet().map_or(&[][..], Fleet::live);
        if let Err(status) = check_need(
            need.as_ref(),
            readers.iter().map(|live| (&live.record, None)),
        ) {
            return drop(reply_to.send(Reply::Refused(status)));
        }
        let in_fleet = self.mode.in_fleet();
        let records = in_fleet.map(|mode| mode.experiments.records());
        let records = records.unwrap_or_default();
        let stored = with_running_arms(&document, &records);
        // A leader of release 0.8.0 does not check this.
        if let Err(status) = check_slots(&self.host_slots(), "the file", &policy, &stored) {
            return drop(reply_to.send(Reply::Refused(status)));
        }
        if let Some(leader) = self.remote_leader() {
            let _ = reply_to.send(Reply::NotLeader(leader));
            return;
        }
        if let Some(Err(status)) = trial.map(|_| check_trial(&records)) {
            return drop(reply_to.send(Reply::Refused(status)));
        }
        let fits = self.check_member_capacity(&policy);
        let fits = fits.and_then(|()| self.check_forget_after(&policy));
        if let Err(reason) = fits {
            let _ = reply_to.send(Reply::Refused(Status::failed_precondition(reason)));
            return;
        }
        match in_fleet.map(|mode| mode.portions.check(&request.document, &policy)) {
            Some(Ok(of_portion)) => warnings.extend(of_portion),
            Some(Err(status)) => return drop(reply_to.send(Reply::Refused(status))),
            None => {}
        }
        warnings.extend(need.and_then(|need| self.absent_readers(&need)));
        let in_force = self.policy_in_force();
        let current = in_force.map_or(PolicyVersion(0), |active| active.version);
        let changes = change_list(&authored_policy(in_force), &policy);
        warnings.extend(rollout_warning(&records, true).filter(|_| changes.is_empty()));
        let reply = v1::ApplyReply {
            version: current.0,
            changes,
            warnings,
        };
        let expected = request.expected_version.map_or(current, PolicyVersion);
        if expected != current {
            let conflict = PolicyError::Conflict { expected, current };
            let _ = reply_to.send(Reply::Refused(policy_status(&conflict)));
        } else if request.dry_run {
            let lists = self.list_check();
            tokio::spawn(async move {
                let _ = reply_to.send(match lists.run(policy).await {
                    Ok(()) => Reply::Complete(reply),
                    Err(status) => Reply::Refused(status),
                });
            });
        } else {
            let publication = Publication {
                trial,
                origin: author::origin(request.author),
                ..Publication::new(stored, expected)
            };
            self.publish(publication, policy, reply, reply_to);
        }
    }

    /// Returns the content of a request's document, and the text to store.
    fn completed(&self, request: &v1::ApplyRequest) -> (Outcome<Policy>, String) {
        let scope = self.enforcement.scope();
        if request.is_stored {
            let text = splits::base(&request.document);
            return (scope.check(text), text.to_owned());
        }
        let fleet_ports = self.node_info.default_fleet_ports.as_deref();
        let draft = scope.draft(&request.document);
        let draft = draft.for_fleet_ports(fleet_ports.unwrap_or_default());
        (draft.outcome, draft.document)
    }

    /// Returns the policy that a change replaces. The leader's own host has an earlier one until its disk has saved it.
    pub(super) fn policy_in_force(&self) -> Option<&PolicyDocument> {
        let leader = self.mode.fleet().and_then(Fleet::leader);
        leader
            .map(|leader| leader.policy_version())
            .filter(|version| *version > self.enforcement.policy_version())
            .and_then(|version| self.enforcement.document(version))
            .or(self.enforcement.policy())
    }

    /// Returns a warning about members that are not running: their version is unknown.
    fn absent_readers(&self, need: &weir_language::Need) -> Option<String> {
        let fleet = self.mode.fleet()?;
        let runs = |node| fleet.live().iter().any(|live| live.record.node == node);
        let absent = fleet.members().iter().filter(|member| !runs(member.node));
        let names = join_names(absent.map(|member| member.name.as_str()))?;
        Some(format!(
            "older versions of Weir cannot read {}; {names} do not run now, and keep their last limits if they return with one",
            need.what
        ))
    }

    /// Returns an error if `max_members` is less than the number of members: a leader would never activate such
    /// a policy.
    fn check_member_capacity(&self, policy: &Policy) -> Result<(), String> {
        let members = self.mode.fleet().map_or(0, |fleet| fleet.members().len());
        let places = policy.fleet.max_members;
        if u32::try_from(members).is_ok_and(|members| members <= places) {
            return Ok(());
        }
        Err(format!(
            "the fleet has {members} members, but `max_members = {places}` allows fewer; \
             remove members first, or write at least {members}"
        ))
    }

    /// Returns an error if `forget_after` is too short for the fleet's lease.
    fn check_forget_after(&self, policy: &Policy) -> Result<(), String> {
        let lease = self.mode.fleet().map(Fleet::lease);
        match policy.fleet.forget_after.zip(lease) {
            Some((silence, lease)) if silence < lease * MIN_LEASES_TO_FORGET => {
                Err(weir_language::too_short_to_forget(silence, Some(lease)))
            }
            _ => Ok(()),
        }
    }

    /// Returns a check of the lists on this host.
    pub(super) fn list_check(&self) -> ListCheck {
        ListCheck::new(self.enforcement.lists(), &self.node_info.name)
    }

    fn publish(
        &mut self,
        publication: Publication,
        policy: Policy,
        reply: v1::ApplyReply,
        reply_to: ReplySender,
    ) {
        let lists = self.list_check();
        let mode = match &mut self.mode {
            Mode::Fleet(mode) => mode,
            Mode::Alone(mode) => {
                let now = self.clock.steady();
                return mode.apply(
                    publication,
                    lists,
                    reply,
                    reply_to,
                    &mut self.enforcement,
                    now,
                );
            }
        };
        let fleet = &mode.fleet;
        if fleet.leader().is_none() {
            let _ = reply_to.send(Reply::NoLeader);
            return;
        }
        let zookeeper = fleet.zookeeper().clone();
        let trace = info_span!(
            target: TARGET,
            "policy.apply",
            weir.node.id = %self.node_info.node,
            weir.term = fleet.leader().map(|leader| leader.term().0),
            weir.policy.version = Empty,
            otel.status_code = Empty,
            otel.status_description = Empty,
        );
        mode.portions.packets.spawn_change(async move {
            if let Err(status) = lists.run(policy).await {
                let _ = reply_to.send(Reply::Refused(status));
                return;
            }
            let answer = match zookeeper.publish(publication).await {
                Ok(version) => {
                    trace.record("weir.policy.version", version.0);
                    match wait_until_active(&zookeeper, version).await {
                        Ok(()) => Reply::Complete(v1::ApplyReply {
                            version: version.0,
                            ..reply
                        }),
                        Err(status) => Reply::Refused(status),
                    }
                }
                Err(error) => failed_change(&error),
            };
            let failure = match &answer {
                Reply::Complete(_) => None,
                Reply::Refused(status) => Some(status.message()),
                _ => Some("the term has ended"),
            };
            match failure {
                None => trace.record("otel.status_code", "OK"),
                Some(message) => trace
                    .record("otel.status_code", "ERROR")
                    .record("otel.status_description", message),
            };
            drop(trace);
            let _ = reply_to.send(answer);
        });
    }
}

/// Waits until ZooKeeper shows the version as active.
pub(super) async fn wait_until_active(
    zookeeper: &ZooKeeperHandle,
    version: PolicyVersion,
) -> Result<(), Status> {
    match timeout(ACTIVATION_TIMEOUT, zookeeper.activated(version)).await {
        Ok(true) => Ok(()),
        Ok(false) => Err(Status::aborted(format!(
            "revision {version} was replaced before it came into force"
        ))),
        Err(_) => Err(Status::deadline_exceeded(format!(
            "revision {version} is not in force yet, and becomes active as soon as a majority of voters has prepared it; the \
             daemons' logs show what is missing"
        ))),
    }
}

pub(super) fn change_list(before: &Policy, after: &Policy) -> Vec<v1::LimitChange> {
    let changes = changes(before, after).into_iter();
    changes
        .map(|(name, change)| v1::LimitChange {
            loss: lost_state(before, after, &name),
            ..change_to_proto("", name, change)
        })
        .collect()
}
