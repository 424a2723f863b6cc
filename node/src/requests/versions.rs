//! Changes of the document: checks before a new version is stored, and the list of differences.

use std::{sync::Arc, time::Duration};

use tokio::{task::spawn_blocking, time::timeout};
use tonic::Status;
use weir_coord::zookeeper::{KeySet, PolicyError, Publication, Revisions as _, StoredRequests};
use weir_language::{Need, Outcome, Severity};
use weir_model::{
    PolicyVersion,
    names::join_names,
    requests::{EntryChange, Requests, changes},
};
use weir_proto::admin::v1;
use weir_system::unix_time;

use super::{
    copy::{LocalCopy, RequestsDocument, check},
    losses::{Losses, refuse_losses},
    overrides::warn_of_misfits,
};
use crate::rpc::{
    author, revisions,
    versions::{change_to_proto, check_need, lines, policy_status, rollout_warning, trial_time},
};

/// Time that a reply waits until this host has its own change.
const OWN_COPY_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) fn status(error: PolicyError) -> Status {
    match error {
        PolicyError::OnTrial(version) => Status::failed_precondition(format!(
            "revision {version} waits to be confirmed: `weir confirm --document requests` keeps it, \
     `weir rollback --document requests` ends it"
        )),
        error => policy_status(&error),
    }
}

/// Returns the content of a stored revision.
fn meaning_of(version: PolicyVersion, checked: Outcome<Requests>) -> Result<Requests, Status> {
    checked.into_result().map_err(|problems| {
        let problems = lines(&problems);
        Status::failed_precondition(format!(
            "this node cannot read revision {version}:\n{problems}"
        ))
    })
}

impl LocalCopy {
    pub(crate) async fn apply(&self, request: v1::ApplyRequest) -> Result<v1::ApplyReply, Status> {
        let checked = check(request.document.clone()).await;
        let warnings = checked
            .problems
            .iter()
            .filter(|one| one.severity == Severity::Warning);
        let mut warnings: Vec<String> = warnings.map(ToString::to_string).collect();
        let need = checked.need.clone();
        let requests = checked.into_result();
        let requests = requests.map_err(|problems| Status::invalid_argument(lines(&problems)))?;
        let trial = trial_time(request.confirm_within_ms)?;
        warnings.extend(self.check_readers(need.as_ref()).await?);
        let current = self.store.requests().state().await.map_err(status)?.version;
        let expected = request.expected_version.map_or(current, PolicyVersion);
        if expected != current {
            return Err(status(PolicyError::Conflict { expected, current }));
        }
        let before = self.version(current).await?;
        let is_guarded = !request.force && !request.dry_run;
        // The copy of a node that has just joined would show no key that is locked out.
        let keys = self.stored_keys().await?.into();
        let (changes, misfits) = self.change_list(before, requests, keys).await?;
        if is_guarded {
            refuse_losses(&changes)?;
        }
        let publication = Publication {
            trial,
            origin: author::origin(request.author),
            ..Publication::new(request.document, current)
        };
        let version = match request.dry_run {
            true => current,
            false => self.publish(publication).await?,
        };
        warnings.extend(misfits);
        // Older versions of `weir` print only the warnings.
        let losses = changes.iter().filter_map(|change| change.loss.as_ref());
        warnings.extend(losses.map(|loss| loss.message.clone()));
        if changes.is_empty() {
            let records = self
                .store
                .experiments()
                .latest()
                .await
                .unwrap_or_default()
                .records;
            warnings.extend(rollout_warning(&records, false));
        }
        Ok(v1::ApplyReply {
            version: version.0,
            changes,
            warnings,
        })
    }

    /// Returns an error if a valid document would need `--force` in place of a version.
    pub(crate) async fn check_losses(
        &self,
        version: PolicyVersion,
        text: String,
    ) -> Result<(), Status> {
        let after = check(text).await.into_result();
        let after = after.map_err(|problems| Status::invalid_argument(lines(&problems)))?;
        let keys = self.stored_keys().await?.into();
        let (changes, _) = self
            .change_list(self.version(version).await?, after, keys)
            .await?;
        refuse_losses(&changes)
    }

    /// Restores a version. It needs no `--force`, since it may be urgent, and is the remedy for a loss.
    pub(crate) async fn roll_back(
        &self,
        request: v1::RollbackRequest,
    ) -> Result<v1::ApplyReply, Status> {
        let records = async {
            self.store
                .experiments()
                .latest()
                .await
                .unwrap_or_default()
                .records
        };
        let (rollback, publication) =
            revisions::plan_rollback(&self.store.requests(), request, None, records).await?;
        let text = publication.document.clone();
        let checked = check(text.clone()).await;
        self.check_readers(checked.need.as_ref()).await?;
        let after = meaning_of(rollback.target, checked)?;
        let before = self.version(publication.expected).await?;
        let PolicyVersion(version) = self.publish(publication).await?;
        let (changes, mut warnings) = self.change_list(before, after, self.known_keys()).await?;
        warnings.extend(self.warn_of_small_limits(text).await);
        Ok(v1::ApplyReply {
            version,
            changes,
            warnings,
        })
    }

    pub(crate) async fn history(&self) -> Result<v1::HistoryReply, Status> {
        let countdown = *self.countdown.borrow();
        revisions::history(&self.store.requests(), countdown, weir_loader::now()).await
    }

    /// Returns the version that ZooKeeper has in force, to which new keys and overrides must fit.
    pub(super) async fn in_force(&self) -> Result<Arc<RequestsDocument>, Status> {
        match self.store.requests().state().await.map_err(status)?.version {
            PolicyVersion(0) => Err(Status::invalid_argument(
                "the fleet has no requests file; run `weir apply FILE` or `weir restore FILE` first",
            )),
            version => self.version(version).await,
        }
    }

    /// Returns a stored version with its meaning.
    pub(crate) async fn version(
        &self,
        version: PolicyVersion,
    ) -> Result<Arc<RequestsDocument>, Status> {
        let stored: StoredRequests = self
            .store
            .requests()
            .document(version)
            .await
            .map_err(status)?;
        let own = self.document.borrow().clone();
        if let Some(own) = own.filter(|own| *own.stored == stored) {
            return Ok(own);
        }
        let requests = meaning_of(version, check(stored.text.clone()).await)?;
        let stored = Arc::new(stored);
        Ok(Arc::new(RequestsDocument { stored, requests }))
    }

    async fn publish(&self, publication: Publication) -> Result<PolicyVersion, Status> {
        let version = self
            .store
            .requests()
            .publish(publication)
            .await
            .map_err(status)?;
        let mut document = self.document();
        let arrived = document.wait_for(|own| {
            own.as_ref()
                .is_some_and(|own| own.stored.version >= version)
        });
        // The version is stored in any case.
        let _ = timeout(OWN_COPY_TIMEOUT, arrived).await;
        Ok(version)
    }

    /// Returns an error if a running daemon or gate cannot read a document, and a warning if members do not run.
    pub(crate) async fn check_readers(
        &self,
        need: Option<&Need>,
    ) -> Result<Option<String>, Status> {
        let absent = self.absent_members(need).await?;
        Ok(absent.map(|names| {
            format!("not running, and without this document until they return: {names}")
        }))
    }

    /// Returns the names of the members that do not run, or an error if a running one does not meet `need`.
    pub(super) async fn absent_members(
        &self,
        need: Option<&Need>,
    ) -> Result<Option<String>, Status> {
        let (live, members) = self.store.registrations().hosts().await.map_err(status)?;
        check_need(
            need,
            live.iter().map(|host| (&host.daemon, host.gates_read)),
        )?;
        let members = members.into_iter();
        let absent =
            members.filter(|member| live.iter().all(|host| host.daemon.node != member.node));
        Ok(join_names(absent.map(|member| member.name)))
    }

    /// Lists the differences in another thread, with warnings about overrides and keys that no longer fit.
    async fn change_list(
        &self,
        before: Arc<RequestsDocument>,
        after: Requests,
        keys: Arc<KeySet>,
    ) -> Result<(Vec<v1::LimitChange>, Vec<String>), Status> {
        let overrides = self.overrides.borrow().clone();
        let found = spawn_blocking(move || {
            let now_s = unix_time().as_secs();
            let valid = keys
                .all()
                .filter(|key| key.expires_at_seconds.is_none_or(|end_s| now_s < end_s));
            let losses = Losses::new(&before.requests, &after, valid);
            let convert = |entry: EntryChange| v1::LimitChange {
                loss: losses.of(&entry),
                ..change_to_proto(entry.table, entry.name, entry.change)
            };
            let changes = changes(&before.requests, &after)
                .into_iter()
                .map(convert)
                .collect();
            (
                changes,
                warn_of_misfits(&overrides, &keys, &before.requests, &after),
            )
        });
        found
            .await
            .map_err(|error| Status::internal(error.to_string()))
    }
}
