//! Policy documents: immutable and numbered, with one of them active.

use std::time::Duration;

use futures::future::try_join_all;
use serde::Serialize;
use thiserror::Error;
use tokio::sync::{mpsc, oneshot, watch};
use weir_coord_core::{
    revision::{Next, RevisionError, trial_of},
    trial::Trial,
};
use weir_model::{NodeId, PolicyVersion};
use zookeeper_client::{Acls, Client, CreateMode, Error, MultiWriteResult};

use super::{
    active_policy::ActivePolicy,
    document_cache::DocumentCache,
    leader_term::{ANY_VERSION, LeaderTerm},
    link::{Access, Link, ReadFailure, parse},
    lock::{self, Guard, LockError, LockName},
    origin::{Author, Origin},
    outcome::{Failure, explain},
    path,
    restore::{add_recovered, predecessor},
    stamping::Stamping,
};

/// Maximum number of versions in a history, latest first.
pub const HISTORY_MAX: usize = 100;

/// Maximum number of old versions that one publication deletes. Earlier releases have kept all of them.
const MAX_FORGOTTEN_AT_ONCE: usize = 50;

/// Maximum size of a document. A server closes the connection on requests above 1 MB
/// (`jute.maxbuffer`), headers included.
pub const RECORD_BYTES_MAX: usize = 1_000_000;

/// The document without limits.
pub const NO_LIMITS: &str = "version = 1\n";

/// The reason why a document was not activated or read.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PolicyError {
    /// Only the leader may change the policy.
    #[error("this node does not lead")]
    NotLeader,
    /// The policy has changed meanwhile. Nothing was changed.
    #[error("revision {current} is in force, not {expected}")]
    Conflict {
        /// The expected active version.
        expected: PolicyVersion,
        /// The actual active version.
        current: PolicyVersion,
    },
    /// The document is too large for a znode.
    #[error("the document has {bytes} bytes, and at most {RECORD_BYTES_MAX} can be stored")]
    TooLarge {
        /// Its size.
        bytes: usize,
    },
    /// There is no such document.
    #[error("there is no policy revision {0}")]
    NoSuchVersion(PolicyVersion),
    /// The lock "policy" could not be taken. Nothing was changed.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// An earlier change is on trial. Nothing was changed.
    #[error("revision {0} waits to be confirmed: `weir confirm` keeps it, `weir rollback` ends it")]
    OnTrial(PolicyVersion),
    /// An earlier change is about to become active. Nothing was changed.
    #[error("revision {0} is coming into force: wait for it, or cancel it with `weir rollback`")]
    Pending(PolicyVersion),
    /// There is no trial. Nothing was changed.
    #[error("no change waits to be confirmed")]
    NoTrial,
    /// There is no previous version. Nothing was changed.
    #[error(
        "no revision was in force before this one, or ZooKeeper has lost it; `weir history` lists those that you can name"
    )]
    NothingBefore,
    /// The target of a rollback is active. Nothing was changed.
    #[error("revision {0} is in force already")]
    InForce(PolicyVersion),
    /// Too many commands are waiting. Nothing was changed.
    #[error(transparent)]
    Busy(#[from] super::Busy),
    /// ZooKeeper refused the change, or contains invalid data. Nothing was changed.
    #[error("ZooKeeper: {0}")]
    Refused(String),
    /// ZooKeeper did not answer in time. The document may become active now or later: read again.
    #[error("ZooKeeper did not confirm the result: {0}")]
    Unknown(String),
}

impl From<RevisionError> for PolicyError {
    fn from(error: RevisionError) -> Self {
        match error {
            RevisionError::Conflict { expected, current } => Self::Conflict { expected, current },
            RevisionError::OnTrial(version) => Self::OnTrial(version),
            RevisionError::Pending(version) => Self::Pending(version),
            RevisionError::NoTrial => Self::NoTrial,
            RevisionError::NothingBefore => Self::NothingBefore,
            RevisionError::InForce(version) => Self::InForce(version),
        }
    }
}

/// One document of the history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyEntry {
    /// Its version.
    pub version: PolicyVersion,
    /// Time of the write by the clock of the ZooKeeper leader, in milliseconds since 1970.
    pub stored_at_ms: i64,
    /// True if this version is active.
    pub is_in_force: bool,
    /// Its origin.
    pub origin: Origin,
}

/// A document to activate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publication {
    /// Its text.
    pub document: String,
    /// The version that must be active, or the request is refused; 0 is none.
    pub expected: PolicyVersion,
    /// Time within which the change must be confirmed. Otherwise it is rolled back.
    pub trial: Option<Duration>,
    /// Ends a running trial and cancels a pending version, instead of being refused.
    pub ends_trial: bool,
    /// The origin to store with it.
    pub origin: Origin,
    /// True if only the arms of experiments or the region's portion change. A rollback passes over such a version.
    pub is_for_arms: bool,
}

impl Publication {
    /// Creates a publication without a trial.
    #[must_use]
    pub fn new(document: impl Into<String>, expected: PolicyVersion) -> Self {
        Self {
            document: document.into(),
            expected,
            trial: None,
            ends_trial: false,
            origin: Origin::default(),
            is_for_arms: false,
        }
    }

    /// Creates a publication that returns to the `document` of revision `target`. At the end of a trial it has no author.
    #[must_use]
    pub fn rollback(
        document: String,
        target: PolicyVersion,
        expected: PolicyVersion,
        author: Option<Author>,
    ) -> Self {
        Self {
            ends_trial: true,
            origin: Origin {
                author,
                restores: Some(target),
                ..Origin::default()
            },
            ..Self::new(document, expected)
        }
    }
}

pub(super) enum PolicyCommand {
    Publish {
        publication: Publication,
        answer: oneshot::Sender<Result<PolicyVersion, PolicyError>>,
    },
    /// The region's portion may have changed.
    Restamp {
        active: PolicyVersion,
        answer: oneshot::Sender<Result<PolicyVersion, PolicyError>>,
    },
    /// Nodes have prepared the version, so it becomes active.
    Activate {
        version: PolicyVersion,
        places: u32,
        answer: oneshot::Sender<Result<PolicyVersion, PolicyError>>,
    },
    Confirm {
        version: Option<PolicyVersion>,
        by: Option<Author>,
        answer: oneshot::Sender<Result<PolicyVersion, PolicyError>>,
    },
    /// The version was not confirmed in time.
    Expire {
        version: PolicyVersion,
        answer: oneshot::Sender<Result<PolicyVersion, PolicyError>>,
    },
    /// Stores the remaining time of a trial.
    Note {
        trial: Trial,
        answer: oneshot::Sender<Result<PolicyVersion, PolicyError>>,
    },
    Document {
        version: PolicyVersion,
        answer: oneshot::Sender<Result<String, PolicyError>>,
    },
    History {
        answer: oneshot::Sender<Result<Vec<PolicyEntry>, PolicyError>>,
    },
}

/// The reader and writer of `policy`.
pub(super) struct Policies {
    pub(super) node: NodeId,
    pub(super) acls: Acls<'static>,
    pub(super) link: watch::Receiver<Link>,
    pub(super) patience: Duration,
    pub(super) leader_term: watch::Receiver<Option<LeaderTerm>>,
    pub(super) document_cache: DocumentCache,
    pub(super) stamping: Stamping,
}

impl Policies {
    /// Performs commands until every sender is gone. If the caller no longer waits, the command is
    /// performed nevertheless.
    pub(super) async fn run(self, mut commands: mpsc::Receiver<PolicyCommand>) {
        while let Some(command) = commands.recv().await {
            match command {
                PolicyCommand::Publish {
                    publication,
                    answer,
                } => {
                    let _ = answer.send(self.publish(&publication).await);
                }
                PolicyCommand::Restamp { active, answer } => {
                    let _ = answer.send(self.restamp(active).await);
                }
                PolicyCommand::Activate {
                    version,
                    places,
                    answer,
                } => {
                    let _ = answer.send(self.activate(version, places).await);
                }
                PolicyCommand::Confirm {
                    version,
                    by,
                    answer,
                } => {
                    let _ = answer.send(self.confirm(version, by).await);
                }
                PolicyCommand::Expire { version, answer } => {
                    let _ = answer.send(self.expire(version).await);
                }
                PolicyCommand::Note { trial, answer } => {
                    let _ = answer.send(self.note(&trial).await);
                }
                PolicyCommand::Document { version, answer } => {
                    let _ = answer.send(self.document(version).await);
                }
                PolicyCommand::History { answer } => {
                    let _ = answer.send(self.history().await);
                }
            }
        }
    }

    async fn publish(&self, publication: &Publication) -> Result<PolicyVersion, PolicyError> {
        let bytes = self.stamping.size(&publication.document);
        if bytes > RECORD_BYTES_MAX {
            return Err(PolicyError::TooLarge { bytes });
        }
        let leader_term = (*self.leader_term.borrow()).ok_or(PolicyError::NotLeader)?;
        let guard = self.lock().await?;
        let published = self.publish_under(&guard, leader_term, publication).await;
        guard.release().await;
        if published.is_ok() {
            self.forget_old_versions().await;
        }
        published
    }

    /// Deletes all but the latest versions, and those that are or were last in force. After a failure the next
    /// publication does so.
    async fn forget_old_versions(&self) {
        let mut access = Access::new(&self.link, self.patience);
        let Ok((active, _)) = current(&mut access).await else {
            return;
        };
        let forget = |client: Client| async move {
            let mut old = versions(&client, path::POLICY)
                .await?
                .into_iter()
                .skip(HISTORY_MAX)
                .collect::<Vec<_>>();
            old.retain(|version| ![active.version, active.before].contains(version));
            for version in old.into_iter().rev().take(MAX_FORGOTTEN_AT_ONCE) {
                super::sweep::delete_tree(&client, &path::document(version), &|_| Ok(())).await?;
            }
            Ok(())
        };
        if let Err(failure) = access.read(forget).await {
            tracing::debug!(?failure, "could not delete old versions of the limits");
        }
    }

    pub(super) async fn lock(&self) -> Result<Guard, LockError> {
        let (link, patience) = (&self.link, self.patience);
        lock::acquire(link, self.acls, LockName::Policy, self.node, patience).await
    }

    pub(super) async fn publish_under(
        &self,
        guard: &Guard,
        leader_term: LeaderTerm,
        publication: &Publication,
    ) -> Result<PolicyVersion, PolicyError> {
        let document = &self.stamping.stamped(&publication.document).await?;
        let mut access = Access::new(&self.link, self.patience);
        let (in_force, current_version) = current(&mut access).await?;
        let before = in_force.version;
        let running = trial(&mut access).await?;
        let state = in_force.with_trial(running.map(|(trial, _)| trial));
        state.check_publication(publication.expected, publication.ends_trial)?;
        self.skip_numbers(guard, leader_term, before).await?;
        let version = self
            .create(&mut access, guard, leader_term, document)
            .await?;
        if version <= before {
            let found = format!("{version} was created after {before}");
            return Err(PolicyError::Refused(found));
        }
        let within = publication.trial.map(|within| within.as_millis());
        let next = Next {
            version,
            confirm_within_ms: within.map(|ms| u64::try_from(ms).unwrap_or(u64::MAX)),
            is_for_arms: publication.is_for_arms,
        };
        let data = json(&ActivePolicy {
            next: Some(next),
            ..in_force
        });
        let origin = Some(&publication.origin).filter(|origin| origin.is_known());
        let origin = origin.map(|origin| (path::origin(version), json(origin)));
        let options = CreateMode::Persistent.with_acls(self.acls);
        let written = leader_term
            .write(&mut access, |writer| {
                writer.add_check_version(guard.path(), ANY_VERSION)?;
                writer.add_set_data(path::POLICY_CURRENT, &data, Some(current_version))?;
                if let Some((path, data)) = &origin {
                    writer.add_create(path, data, &options)?;
                }
                match running {
                    Some((_, trial)) => writer.add_delete(path::POLICY_TRIAL, Some(trial)),
                    None => Ok(()),
                }
            })
            .await;
        match written {
            Ok(_) => {
                let author = publication.origin.author.as_ref().map(Author::name);
                let trial = publication.trial;
                tracing::info!(%version, ?trial, ?author, "policy published");
                Ok(version)
            }
            Err(Failure::Refused { index, reason }) => Err(refused(index, &reason)),
            Err(Failure::Unknown(error)) => {
                let mut again = Access::new(&self.link, self.patience);
                match self::current(&mut again).await {
                    Ok((found, _)) if found.next == Some(next) || found.version == version => {
                        Ok(version)
                    }
                    _ => Err(PolicyError::Unknown(error.to_string())),
                }
            }
        }
    }

    /// Records that a version is active, the last part of rule 12, and begins its trial if it has
    /// one. A newer version stays in place. If the version is already active, only its number of
    /// places may grow.
    async fn activate(
        &self,
        version: PolicyVersion,
        places: u32,
    ) -> Result<PolicyVersion, PolicyError> {
        let leader_term = (*self.leader_term.borrow()).ok_or(PolicyError::NotLeader)?;
        let mut access = Access::new(&self.link, self.patience);
        let (in_force, current_version) = current(&mut access).await?;
        let is_news = in_force.version < version;
        let has_more = in_force.places.is_none_or(|known| known < places);
        if in_force.version > version || !(is_news || has_more) {
            return Ok(in_force.version);
        }
        let is_this = in_force
            .next
            .filter(|next| is_news && next.version == version);
        let is_change = is_news && !is_this.is_some_and(|next| next.is_for_arms);
        // A publication ends the trial before it, so only an older copy of ZooKeeper still has one.
        let outdated = match is_news {
            true => trial(&mut access).await?,
            false => None,
        };
        let trial = match is_this {
            Some(next) => next.confirm_within_ms.map(|left_ms| Trial {
                version,
                fallback: in_force.version,
                left_ms,
            }),
            None if is_news => self.lost_trial(&mut access, leader_term, version).await?,
            None => None,
        };
        // After a restore from a backup ZooKeeper may lack the document.
        let lost = self.missing_document(&mut access, version).await?;
        let fallback = match trial {
            Some(trial) => trial.fallback,
            None if lost.is_some() => predecessor(in_force.version, version),
            None => in_force.version,
        };
        let data = json(&ActivePolicy {
            version,
            before: if is_change { fallback } else { in_force.before },
            next: in_force.next.filter(|next| next.version > version),
            places: Some(places),
        });
        let options = CreateMode::Persistent.with_acls(self.acls);
        let document = path::document(version);
        let written = leader_term
            .write(&mut access, |writer| {
                writer.add_set_data(path::POLICY_CURRENT, &data, Some(current_version))?;
                match &lost {
                    Some(text) => add_recovered(writer, version, text, &options)?,
                    // Before the first policy there is no document.
                    None if version == PolicyVersion(0) => {}
                    None => writer.add_check_version(&document, ANY_VERSION)?,
                }
                if let Some((_, version)) = outdated {
                    writer.add_delete(path::POLICY_TRIAL, Some(version))?;
                }
                match &trial {
                    Some(trial) => writer.add_create(path::POLICY_TRIAL, &json(trial), &options),
                    None => Ok(()),
                }
            })
            .await;
        match written {
            Ok(_) => {
                let is_restored = lost.is_some();
                tracing::info!(%version, places, is_restored, "policy in force in the fleet");
                Ok(version)
            }
            Err(Failure::Refused { index, reason }) => Err(refused(index, &reason)),
            Err(Failure::Unknown(error)) => Err(PolicyError::Unknown(error.to_string())),
        }
    }

    /// Activates the version before a trial again, unless that trial is over.
    async fn expire(&self, version: PolicyVersion) -> Result<PolicyVersion, PolicyError> {
        let mut access = Access::new(&self.link, self.patience);
        let (Trial { fallback, .. }, _) = running_trial(&mut access, Some(version)).await?;
        let document = self.document(fallback).await?;
        let publication = Publication::rollback(document, fallback, version, None);
        let restored = self.publish(&publication).await?;
        tracing::warn!(%version, %fallback, %restored, "rolled back: not confirmed in time");
        Ok(restored)
    }

    async fn note(&self, noted: &Trial) -> Result<PolicyVersion, PolicyError> {
        let leader_term = (*self.leader_term.borrow()).ok_or(PolicyError::NotLeader)?;
        let mut access = Access::new(&self.link, self.patience);
        let (_, trial_version) = running_trial(&mut access, Some(noted.version)).await?;
        let written = leader_term
            .write(&mut access, |writer| {
                writer.add_set_data(path::POLICY_TRIAL, &json(noted), Some(trial_version))
            })
            .await;
        match written {
            Ok(_) => Ok(noted.version),
            Err(Failure::Refused { index, reason }) => Err(refused(index, &reason)),
            Err(Failure::Unknown(error)) => Err(PolicyError::Unknown(error.to_string())),
        }
    }

    /// Stores a document under the next number. If it does not become active, it stays there
    /// unused, since numbers are never reused.
    async fn create(
        &self,
        access: &mut Access,
        guard: &Guard,
        leader_term: LeaderTerm,
        document: &str,
    ) -> Result<PolicyVersion, PolicyError> {
        let prefix = format!("{}/{}", path::POLICY, path::DOCUMENT);
        let options = CreateMode::PersistentSequential.with_acls(self.acls);
        let created = leader_term
            .write(access, |writer| {
                writer.add_check_version(guard.path(), ANY_VERSION)?;
                writer.add_create(&prefix, document.as_bytes(), &options)
            })
            .await;
        let results = match created {
            Ok(results) => results,
            Err(Failure::Refused { index, reason }) => return Err(refused(index, &reason)),
            // The document is not active, and never will be.
            Err(Failure::Unknown(error)) => return Err(PolicyError::Refused(error.to_string())),
        };
        let Some(MultiWriteResult::Create { path, .. }) = results.last() else {
            return Err(PolicyError::Refused(format!(
                "answered {results:?} to a creation"
            )));
        };
        let name = path.rsplit('/').next().unwrap_or_default();
        path::document_version(name)
            .ok_or_else(|| PolicyError::Refused(format!("{path} has no sequence number")))
    }

    pub(super) async fn document(&self, version: PolicyVersion) -> Result<String, PolicyError> {
        let mut access = Access::new(&self.link, self.patience);
        let (text, _) = document(&mut access, path::POLICY, version).await?;
        Ok(text)
    }

    async fn history(&self) -> Result<Vec<PolicyEntry>, PolicyError> {
        let mut access = Access::new(&self.link, self.patience);
        let (in_force, _) = current(&mut access).await?;
        history(&mut access, path::POLICY, in_force.version).await
    }
}

/// Returns the text of a version in a directory, and the time at which it was stored. Version 0 has no limits.
pub(super) async fn document(
    access: &mut Access,
    directory: &str,
    version: PolicyVersion,
) -> Result<(String, i64), PolicyError> {
    if version == PolicyVersion(0) {
        return Ok((NO_LIMITS.to_owned(), 0));
    }
    let path = &path::document_in(directory, version);
    let read = access
        .read_latest(|client| async move { client.get_data(path).await })
        .await;
    let (data, stat) = read.map_err(|failure| match failure {
        ReadFailure::Refused(Error::NoNode) => PolicyError::NoSuchVersion(version),
        failure => unread(failure),
    })?;
    let text = String::from_utf8(data);
    let text = text.map_err(|error| PolicyError::Refused(format!("{path}: {error}")))?;
    Ok((text, stat.ctime))
}

/// Returns the versions in a directory, latest first.
pub(super) async fn versions(
    client: &Client,
    directory: &str,
) -> Result<Vec<PolicyVersion>, Error> {
    let names = client.list_children(directory).await?;
    let versions = names.iter().filter_map(|name| path::document_version(name));
    let mut versions: Vec<PolicyVersion> = versions.collect();
    versions.sort_by(|one, other| other.cmp(one));
    Ok(versions)
}

/// Returns the latest entries of a directory, at most [`HISTORY_MAX`].
pub(super) async fn history(
    access: &mut Access,
    directory: &str,
    in_force: PolicyVersion,
) -> Result<Vec<PolicyEntry>, PolicyError> {
    let read = access.read(|client| async move {
        let latest = versions(&client, directory).await?.into_iter();
        let latest = latest.take(HISTORY_MAX);
        try_join_all(latest.map(|version| entry(&client, directory, version, in_force))).await
    });
    Ok(read.await.map_err(unread)?.into_iter().flatten().collect())
}

/// Returns an entry of a history; `None` if the version was deleted meanwhile.
async fn entry(
    client: &Client,
    directory: &str,
    version: PolicyVersion,
    in_force: PolicyVersion,
) -> Result<Option<PolicyEntry>, Error> {
    let stat = client.check_stat(&path::document_in(directory, version));
    let Some(stat) = stat.await? else {
        return Ok(None);
    };
    let origin = origin(client, directory, version).await?;
    Ok(Some(PolicyEntry {
        version,
        stored_at_ms: origin.first_stored_at_ms.unwrap_or(stat.ctime),
        is_in_force: version == in_force,
        origin,
    }))
}

/// Returns the origin of a version; an empty one if it has none.
pub(super) async fn origin(
    client: &Client,
    directory: &str,
    version: PolicyVersion,
) -> Result<Origin, Error> {
    match client.get_data(&path::origin_in(directory, version)).await {
        Ok((data, _)) => Ok(Origin::read(&data)),
        Err(Error::NoNode) => Ok(Origin::default()),
        Err(error) => Err(error),
    }
}

/// Returns the active version, and the version of the znode that contains it.
pub(super) async fn current(access: &mut Access) -> Result<(ActivePolicy, i32), PolicyError> {
    let read = access
        .read_latest(|client| async move { client.get_data(path::POLICY_CURRENT).await })
        .await;
    let (data, stat) = read.map_err(unread)?;
    let in_force = ActivePolicy::parse(&data).map_err(|reason| {
        PolicyError::Refused(format!("{} is malformed: {reason}", path::POLICY_CURRENT))
    })?;
    Ok((in_force, stat.version))
}

/// Returns the running trial and the version of its znode.
pub(super) async fn trial(access: &mut Access) -> Result<Option<(Trial, i32)>, PolicyError> {
    let read = access
        .read_latest(|client| async move { client.get_data(path::POLICY_TRIAL).await })
        .await;
    let (data, stat) = match read {
        Err(ReadFailure::Refused(Error::NoNode)) => return Ok(None),
        read => read.map_err(unread)?,
    };
    let trial = parse(&data).map_err(|reason| {
        PolicyError::Refused(format!("{} is malformed: {reason}", path::POLICY_TRIAL))
    })?;
    Ok(Some((trial, stat.version)))
}

/// Like [`trial`], but fails unless a trial runs, and is that of `version`.
pub(super) async fn running_trial(
    access: &mut Access,
    version: Option<PolicyVersion>,
) -> Result<(Trial, i32), PolicyError> {
    let (running, znode) = trial(access).await?.unzip();
    Ok((trial_of(running, version)?, znode.unwrap_or(ANY_VERSION)))
}

pub(super) fn json(record: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(record).expect("a record of numbers and text is JSON")
}

pub(super) fn refused(index: usize, reason: &Error) -> PolicyError {
    match (index, reason) {
        (0, Error::BadVersion | Error::NoNode) => PolicyError::NotLeader,
        (_, reason) => PolicyError::Refused(explain(reason)),
    }
}

/// Returns the error for a ZooKeeper without the fleet's znodes.
pub(super) fn fleet_missing() -> PolicyError {
    PolicyError::Refused(
        "the znodes of this fleet are missing: it has lost its data, or they were deleted"
            .to_owned(),
    )
}

pub(super) fn unread(failure: ReadFailure) -> PolicyError {
    match failure {
        ReadFailure::Refused(Error::NoNode) => fleet_missing(),
        ReadFailure::Refused(error) | ReadFailure::Unanswered(Some(error)) => {
            PolicyError::Refused(explain(&error))
        }
        ReadFailure::Unanswered(None) => {
            PolicyError::Refused("no server answered in time".to_owned())
        }
    }
}
