//! Reads the content of a subject from this fleet's ZooKeeper, after all earlier writes.

use std::sync::Arc;

use tokio::sync::Mutex;
use weir_coord::zookeeper::{
    DocumentKind, KeySet, Mark, Origin, PolicyError,
    table::{Freshness, Row, Snapshot},
};
use weir_coord_core::revision::DocumentState;
use weir_language::splits;
use weir_model::{
    PolicyVersion,
    requests::{ApiKey, Override},
};
use weir_system::in_background;

use super::{Editions, Rows, Subject, digest};

/// The content of a subject. Clones share it.
#[derive(Clone, Debug)]
pub(crate) enum Content {
    Document(Arc<Document>),
    Keys(Rows<ApiKey>),
    Overrides(Rows<Override>),
}

/// A document in force, as its author has applied it.
#[derive(Debug)]
pub(crate) struct Document {
    pub(crate) kind: DocumentKind,
    pub(crate) state: DocumentState,
    pub(crate) text: String,
    pub(crate) digest: u64,
    pub(crate) origin: Origin,
}

impl Editions {
    /// Returns a content with the facts that identify it.
    pub(crate) async fn read(&self, subject: Subject) -> Result<(Content, Mark), PolicyError> {
        let kind = match subject {
            Subject::Limits => DocumentKind::Limits,
            Subject::Requests => DocumentKind::Requests,
            Subject::Keys => {
                return self
                    .keys()
                    .await
                    .map(|(_, rows, mark)| (Content::Keys(rows), mark));
            }
            Subject::Overrides => {
                return self
                    .overrides()
                    .await
                    .map(|(rows, mark)| (Content::Overrides(rows), mark));
            }
        };
        let document = self.document(kind).await?;
        let mark = Mark {
            digest: document.digest,
            revision: document.state.version.0,
            is_on_trial: document.state.trial.is_some(),
            ..Mark::default()
        };
        Ok((Content::Document(Arc::new(document)), mark))
    }

    pub(crate) async fn document(&self, kind: DocumentKind) -> Result<Document, PolicyError> {
        let state = self.store.documents().state_of(kind).await?;
        let found = self.version(kind, state.version).await?;
        let (text, mut origin) = found.ok_or(PolicyError::NoSuchVersion(state.version))?;
        // Later versions with the same text have changed only arms or the portion.
        let authored = state.before.next();
        if authored < state.version
            && let Some(first) = self.version(kind, authored).await?
            && first.0 == text
        {
            origin = first.1;
        }
        Ok(Document {
            kind,
            state,
            digest: digest(&text),
            text,
            origin,
        })
    }

    /// Returns a version without arms or a portion, if it is stored.
    pub(super) async fn version(
        &self,
        kind: DocumentKind,
        version: PolicyVersion,
    ) -> Result<Option<(String, Origin)>, PolicyError> {
        match self.store.documents().version_of(kind, version).await {
            Ok((text, origin)) => Ok(Some((splits::base(&text).to_owned(), origin))),
            Err(PolicyError::NoSuchVersion(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn keys(&self) -> Result<(KeySet, Rows<ApiKey>, Mark), PolicyError> {
        let known = self.keys.borrow().clone().unwrap_or_default();
        let set = self.store.keys().latest(&known).await?;
        let (rows, mark) = hash(&self.key_rows, set.keys.clone(), set.revision().age()).await;
        Ok((set, rows, mark))
    }

    /// Returns this host's copy of the overrides if that is current. It has all writes of this host, and needs no
    /// comparison of 256 znodes.
    pub(crate) async fn known_overrides(&self) -> Result<Rows<Override>, PolicyError> {
        let table = self.overrides.copy().borrow().clone();
        Ok(match table.freshness {
            Freshness::Current => hash(&self.override_rows, table, Default::default()).await.0,
            Freshness::Stale | Freshness::Incomplete => self.overrides().await?.0,
        })
    }

    async fn overrides(&self) -> Result<(Rows<Override>, Mark), PolicyError> {
        let (table, writes) = self.overrides.whole().await?;
        let age = (table.created_at_ms.unwrap_or_default(), writes);
        Ok(hash(&self.override_rows, table, age).await)
    }
}

async fn hash<R: Row>(
    last: &Mutex<Rows<R>>,
    table: Snapshot<R>,
    (created_at_ms, revision): (i64, u64),
) -> (Rows<R>, Mark) {
    let mut last = last.lock().await;
    let known = last.clone();
    let (rows, end) = in_background(move || {
        (
            known.updated(&table),
            table.rows(0).map(R::ends_at_ms).max(),
        )
    })
    .await;
    last.clone_from(&rows);
    let mark = Mark {
        digest: rows.digest(),
        revision,
        is_on_trial: false,
        created_at_ms,
        ends_at_ms: end.unwrap_or_default(),
    };
    (rows, mark)
}
