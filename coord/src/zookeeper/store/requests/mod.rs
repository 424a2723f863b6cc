//! Reads and writes of the `requests` document.

mod mirror;
mod trial;

use serde::{Deserialize, Serialize};
use weir_coord_core::{
    revision::{DocumentState, RevisionError, trial_of},
    trial::Trial,
};
use weir_model::PolicyVersion;
use zookeeper_client::{Client, Error, MultiWriter};

use super::handle::{MAX_ATTEMPTS, Store, contended, if_present};
use crate::zookeeper::link::parse;
use crate::zookeeper::origin::{Author, Origin};
use crate::zookeeper::path::{self, REQUESTS};
use crate::zookeeper::policy::{
    self, HISTORY_MAX, NO_LIMITS, PolicyEntry, PolicyError, Publication, RECORD_BYTES_MAX, json,
    unread,
};
use crate::zookeeper::{DocumentKind, Revisions, confirmation};

/// The record `requests`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestsState {
    /// The version in force; 0 is none.
    pub version: PolicyVersion,
    /// The version that was in force before; 0 is none.
    pub before: PolicyVersion,
    /// The trial of `version`, until it is confirmed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<Trial>,
    /// The version of the znode when it was read; `None` if it does not exist.
    #[serde(skip)]
    znode: Option<i32>,
}

impl RequestsState {
    pub(in crate::zookeeper) const fn state(self) -> DocumentState {
        DocumentState {
            version: self.version,
            before: self.before,
            trial: self.trial,
            next: None,
        }
    }
}

/// One version of the document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRequests {
    /// The version; 0 for the empty document before the first one.
    pub version: PolicyVersion,
    /// Time of the first write by the clock of the ZooKeeper leader, in milliseconds since 1970.
    pub stored_at_ms: i64,
    /// The requests file.
    pub text: String,
}

/// The revisions of the requests file.
#[derive(Clone, Copy, Debug)]
pub struct RequestsRevisions<'s> {
    pub(in crate::zookeeper) store: &'s Store,
}

impl Store {
    /// Returns the access to the revisions of the requests file.
    #[must_use]
    pub const fn requests(&self) -> RequestsRevisions<'_> {
        RequestsRevisions { store: self }
    }
}

impl Revisions for RequestsRevisions<'_> {
    const KIND: DocumentKind = DocumentKind::Requests;

    async fn state(&self) -> Result<DocumentState, PolicyError> {
        Ok(self.record().await?.state())
    }

    async fn text(&self, version: PolicyVersion) -> Result<String, PolicyError> {
        Ok(
            policy::document(&mut self.store.access(), REQUESTS, version)
                .await?
                .0,
        )
    }

    async fn publish(&self, publication: Publication) -> Result<PolicyVersion, PolicyError> {
        self.publish_if(&publication, |_| Ok(())).await
    }

    async fn confirm(
        &self,
        version: Option<PolicyVersion>,
        by: Option<Author>,
    ) -> Result<PolicyVersion, PolicyError> {
        for _ in 0..MAX_ATTEMPTS {
            let mut state = self.record().await?;
            let current = trial_of(state.trial.take(), version)?.version;
            let path = path::origin_in(REQUESTS, current);
            let origin = confirmation::origin(&mut self.store.access(), &path).await?;
            let origin = by.clone().map(|by| origin.confirmed(by));
            let record = json(&state);
            let proofs = [(REQUESTS, Some(&record[..]))];
            let written = self.store.write_proven(&proofs, |writer| {
                self.store.add_put(writer, REQUESTS, &record, state.znode)?;
                match &origin {
                    Some((data, version @ Some(_))) => writer.add_set_data(&path, data, *version),
                    _ => Ok(()),
                }
            });
            if written.await? {
                tracing::info!(version = %current, "requests document confirmed");
                return Ok(current);
            }
        }
        Err(contended())
    }

    async fn history(&self) -> Result<Vec<PolicyEntry>, PolicyError> {
        match self.record().await?.version {
            PolicyVersion(0) => Ok(Vec::new()),
            in_force => policy::history(&mut self.store.access(), REQUESTS, in_force).await,
        }
    }
}

impl RequestsRevisions<'_> {
    /// Returns the record, after all earlier writes.
    ///
    /// # Errors
    ///
    /// If it cannot be read.
    pub async fn record(self) -> Result<RequestsState, PolicyError> {
        self.store
            .caught_up(
                "the requests file",
                || self.stored_state(),
                |found, known| found.version < known.document,
            )
            .await
    }

    /// Returns the record as it is, even if this host has a later version.
    pub(super) async fn stored_state(self) -> Result<RequestsState, PolicyError> {
        let read = |client: Client| async move { if_present(client.get_data(REQUESTS).await) };
        let Some((data, stat)) = self
            .store
            .access()
            .read_latest(read)
            .await
            .map_err(unread)?
        else {
            return Ok(RequestsState::default());
        };
        let state = parse(&data)
            .map_err(|reason| PolicyError::Refused(format!("{REQUESTS} is malformed: {reason}")))?;
        let znode = Some(stat.version);
        Ok(RequestsState { znode, ..state })
    }

    /// Returns one version.
    ///
    /// # Errors
    ///
    /// [`PolicyError::NoSuchVersion`], or another error if it cannot be read.
    pub async fn document(self, version: PolicyVersion) -> Result<StoredRequests, PolicyError> {
        let (text, stored_at_ms) = match version {
            PolicyVersion(0) => (NO_LIMITS.to_owned(), 0),
            version => {
                let mut access = self.store.access();
                let (text, created_at_ms) =
                    policy::document(&mut access, REQUESTS, version).await?;
                let read = |client| async move { policy::origin(&client, REQUESTS, version).await };
                let origin = access.read(read).await.map_err(unread)?;
                (text, origin.first_stored_at_ms.unwrap_or(created_at_ms))
            }
        };
        Ok(StoredRequests {
            version,
            stored_at_ms,
            text,
        })
    }

    /// Publishes in a transaction that fails unless the record still admits that, and passes `check`.
    pub(super) async fn publish_if(
        self,
        publication: &Publication,
        check: impl Fn(RequestsState) -> Result<(), RevisionError>,
    ) -> Result<PolicyVersion, PolicyError> {
        let Publication {
            document,
            expected,
            trial,
            origin,
            ..
        } = publication;
        let (bytes, expected, version) = (document.len(), *expected, expected.next());
        if bytes > RECORD_BYTES_MAX {
            return Err(PolicyError::TooLarge { bytes });
        }
        let trial = trial.map(|within| Trial::begin(version, expected, within));
        for _ in 0..MAX_ATTEMPTS {
            let state = self.record().await?;
            state
                .state()
                .check_publication(expected, publication.ends_trial)?;
            check(state)?;
            if self
                .add_version(state, version, document, origin, trial)
                .await?
            {
                let author = origin.author.as_ref().map(Author::name);
                tracing::info!(%version, trial = ?publication.trial, ?author, "requests document published");
                self.forget_old_versions().await;
                return Ok(version);
            }
        }
        Err(contended())
    }

    /// Stores a version and puts it in force. Returns false if the record is no longer `state`.
    pub(in crate::zookeeper) async fn add_version(
        self,
        state: RequestsState,
        version: PolicyVersion,
        text: &str,
        origin: &Origin,
        trial: Option<Trial>,
    ) -> Result<bool, PolicyError> {
        let record = json(&RequestsState {
            version,
            before: trial.map_or(state.version, |trial| trial.fallback),
            trial,
            ..state
        });
        self.create_version(version, text, origin, |writer| {
            self.store.add_put(writer, REQUESTS, &record, state.znode)
        })
        .await
    }

    /// Creates the znodes of a version, in one transaction with the operations of `first`.
    pub(super) async fn create_version(
        self,
        version: PolicyVersion,
        text: &str,
        origin: &Origin,
        first: impl Fn(&mut MultiWriter<'_>) -> Result<(), Error>,
    ) -> Result<bool, PolicyError> {
        let origin = json(origin);
        let znodes = [
            (path::document_in(REQUESTS, version), text.as_bytes()),
            (path::origin_in(REQUESTS, version), &origin[..]),
        ];
        let proofs = znodes.each_ref().map(|(path, data)| (&**path, Some(*data)));
        self.store
            .write_proven(&proofs, |writer| {
                first(writer)?;
                znodes
                    .iter()
                    .try_for_each(|(path, data)| self.store.add_put(writer, path, data, None))
            })
            .await
    }

    /// Writes a changed record. Returns false if the znode has changed since it was read.
    pub(in crate::zookeeper) async fn replace(
        self,
        state: RequestsState,
    ) -> Result<bool, PolicyError> {
        self.store.put(REQUESTS, &json(&state), state.znode).await
    }

    /// Deletes all but the latest versions. After a failure the next publication does so.
    pub(in crate::zookeeper) async fn forget_old_versions(self) {
        let list = |client| async move { policy::versions(&client, REQUESTS).await };
        let versions = self.store.access().read(list).await.unwrap_or_default();
        for version in versions.into_iter().skip(HISTORY_MAX) {
            let deleted = self.store.write(|writer| {
                writer.add_delete(&path::origin_in(REQUESTS, version), None)?;
                writer.add_delete(&path::document_in(REQUESTS, version), None)
            });
            if let Err(error) = deleted.await {
                return tracing::debug!(%error, %version, "could not delete an old requests document");
            }
        }
    }
}
