//! The hashes of API keys. A record never changes: it is added, and later deleted.

use std::{collections::BTreeMap, sync::Arc};

use tokio::sync::watch;
use weir_model::requests::ApiKey;

use super::{
    changes::{Changes, Part},
    store::{RequestsStore, contended},
};
use crate::zookeeper::{
    path::API_KEYS,
    policy::{PolicyError, json},
};

impl RequestsStore {
    /// Stores a key.
    ///
    /// # Errors
    ///
    /// [`PolicyError`] tells if anything was changed.
    pub async fn add_key(&self, key: &ApiKey) -> Result<(), PolicyError> {
        let (path, options) = (format!("{API_KEYS}/{}", key.id()), self.persistent());
        // Usually the directory exists.
        self.write(|writer| writer.add_create(API_KEYS, b"", &options))
            .await?;
        let added = self.write(|writer| writer.add_create(&path, &json(key), &options));
        added.await?.then_some(()).ok_or_else(contended)
    }

    /// Deletes a key, if it is still stored.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. A retry is safe.
    pub async fn revoke_key(&self, key: &ApiKey) -> Result<(), PolicyError> {
        let path = format!("{API_KEYS}/{}", key.id());
        self.write(|writer| writer.add_delete(&path, None))
            .await
            .map(drop)
    }

    /// Returns all keys by id, after all earlier writes. It reads only those that are not `known`. If
    /// ZooKeeper has lost the whole directory, the known ones stay.
    ///
    /// # Errors
    ///
    /// If they cannot be read.
    pub async fn keys(&self, known: &[ApiKey]) -> Result<Vec<ApiKey>, PolicyError> {
        let Some(mut ids) = self.children(API_KEYS).await? else {
            return Ok(known.to_vec());
        };
        let known: BTreeMap<String, &ApiKey> = known.iter().map(|key| (key.id(), key)).collect();
        let kept = ids.iter().filter_map(|id| known.get(id).copied());
        let mut keys: Vec<ApiKey> = kept.cloned().collect();
        ids.retain(|id| !known.contains_key(id));
        keys.extend(self.named_records(API_KEYS, &ids).await?);
        keys.sort_by_key(|key| key.hash);
        Ok(keys)
    }

    /// Keeps `keys` equal to ZooKeeper's, until the shell ends. It may begin with the copy from this
    /// host's disk.
    pub async fn mirror_keys(&self, keys: &watch::Sender<Option<Arc<Vec<ApiKey>>>>) {
        let mut changes = Changes::new(self, API_KEYS, Part::Children);
        while changes.next().await {
            let known = keys.borrow().clone();
            match self.keys(known.as_deref().map_or(&[], Vec::as_slice)).await {
                Ok(found) if known.as_deref() == Some(&found) => {}
                Ok(found) => drop(keys.send_replace(Some(Arc::new(found)))),
                Err(error) => changes.failed(error.to_string()).await,
            }
        }
    }
}
