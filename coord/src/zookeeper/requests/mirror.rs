//! This host's copy of the document in force.

use std::sync::Arc;

use tokio::sync::watch;
use weir_coord_core::trial::Trial;
use weir_model::PolicyVersion;

use super::{
    changes::{Changes, Part},
    documents::StoredRequests,
    store::{RequestsStore, contended},
};
use crate::zookeeper::{origin::Origin, path, policy::PolicyError};

impl RequestsStore {
    /// Keeps `document` and `trial` equal to ZooKeeper's, until the shell ends. `document` may begin with
    /// the copy from this host's disk. It stays `None` while the fleet has none.
    pub async fn mirror_document(
        &self,
        document: &watch::Sender<Option<Arc<StoredRequests>>>,
        trial: &watch::Sender<Option<Trial>>,
    ) {
        let mut changes = Changes::new(self, path::REQUESTS, Part::Data);
        while changes.next().await {
            let known = document.borrow().clone();
            match self.newer_document(known.as_deref(), trial).await {
                Ok(None) => {}
                Ok(Some(found)) => drop(document.send_replace(Some(Arc::new(found)))),
                Err(error) => changes.failed(error.to_string()).await,
            }
        }
    }

    /// Returns the document in force, unless it is `known`.
    ///
    /// After a restore from a backup ZooKeeper has an older one. Then `known` is stored again, unless an
    /// operator has applied a document since: that has a smaller number, but a later time.
    async fn newer_document(
        &self,
        known: Option<&StoredRequests>,
        trial: &watch::Sender<Option<Trial>>,
    ) -> Result<Option<StoredRequests>, PolicyError> {
        let state = self.state().await?;
        trial.send_replace(state.trial);
        let found = self.document(state.version).await?;
        let Some(known) = known else {
            return Ok((found.version > PolicyVersion(0)).then_some(found));
        };
        if found.version >= known.version || found.stored_at_ms > known.stored_at_ms {
            return Ok((found != *known).then_some(found));
        }
        let (version, origin) = (known.version, Origin::default());
        tracing::warn!(%version, found = %found.version, "ZooKeeper lost the requests document; storing it again");
        let is_stored = self
            .add_version(state, version, &known.text, &origin, None)
            .await?;
        is_stored.then_some(None).ok_or_else(contended)
    }
}
