//! This host's copy of the document in force.

use std::sync::Arc;

use tokio::sync::watch;
use weir_coord_core::trial::Trial;
use weir_model::PolicyVersion;

use super::{
    changes::{Changes, Part},
    copies::being_recovered,
    documents::{RequestsState, StoredRequests},
    store::RequestsStore,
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
        // The version that was in force without a trial at the last read.
        let mut confirmed = None;
        let note = |copy: &StoredRequests| self.copies.with(|known| known.document = copy.version);
        document.borrow().as_deref().inspect(|saved| note(saved));
        while changes.next().await {
            let known = document.borrow().clone();
            match self.follow_document(known.as_deref(), confirmed).await {
                Ok((state, found)) => {
                    confirmed = state.trial.is_none().then_some(state.version);
                    let is_first = known.is_none() && found.version > PolicyVersion(0);
                    if is_first || known.is_some_and(|known| *known != found) {
                        note(&found);
                        document.send_replace(Some(Arc::new(found)));
                    }
                    trial.send_replace(state.trial);
                }
                Err(error) => changes.failed(error.to_string()).await,
            }
        }
    }

    /// Returns the record and the document in force.
    ///
    /// After a restore from a backup ZooKeeper has an older document. Then `known` is stored again, unless an
    /// operator has applied a document since: that has a smaller number, but a later time. ZooKeeper may also have
    /// the trial of the `confirmed` version, which then ends again.
    async fn follow_document(
        &self,
        known: Option<&StoredRequests>,
        confirmed: Option<PolicyVersion>,
    ) -> Result<(RequestsState, StoredRequests), PolicyError> {
        let mut state = self.stored_state().await?;
        let found = self.document(state.version).await?;
        let is_lost = |known: &&StoredRequests| {
            found.version < known.version && found.stored_at_ms <= known.stored_at_ms
        };
        if let Some(known) = known.filter(is_lost) {
            self.require_fleet().await?;
            let version = known.version;
            tracing::warn!(%version, found = %found.version, "ZooKeeper lost the requests document; storing it again");
            let origin = Origin::recovered(Some(known.stored_at_ms));
            if !self
                .add_version(state, version, &known.text, &origin, None)
                .await?
            {
                return Err(being_recovered("the requests file"));
            }
            (state.version, state.trial) = (version, None);
            return Ok((state, known.clone()));
        }
        let is_confirmed = confirmed == Some(state.version) && known == Some(&found);
        if is_confirmed && state.trial.take().is_some() && !self.replace(state, |_| Ok(())).await? {
            return Err(being_recovered("a confirmation"));
        }
        Ok((state, found))
    }
}
