//! The operators' changes of API keys.

use tonic::Status;
use tracing::info;
use weir_coord::zookeeper::KeySet;
use weir_model::requests::ApiKey;
use weir_proto::admin::v1;

use super::{copy::LocalCopy, versions::status};
use crate::regions::editions::Subject;

impl LocalCopy {
    pub(super) async fn add_key(
        &self,
        v1::AddKeyRequest { key, author }: v1::AddKeyRequest,
    ) -> Result<(), Status> {
        let key = ApiKey::try_from(key.unwrap_or_default());
        let mut key = key.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let _turn = self.store.keys().turn().await.map_err(status)?;
        let (in_force, stored) = tokio::try_join!(self.in_force(), self.stored_keys())?;
        key.resolve_default_plan(&in_force.requests.plans());
        let count = stored.keys.count();
        let checked = key.check(
            &in_force.requests,
            count,
            stored.shard(ApiKey::shard_of(&key.hash)),
        );
        checked.map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.editions().prepare_change(Subject::Keys).await?;
        self.store.keys().add(stored, &key).await.map_err(status)?;
        let author = author.map(|author| author.name);
        info!(
            id = key.id(),
            key.auth, key.customer, author, "API key added"
        );
        Ok(())
    }

    pub(super) async fn list_keys(
        &self,
        request: v1::ListKeysRequest,
    ) -> Result<Vec<ApiKey>, Status> {
        let stored = self.stored_keys().await?;
        let v1::ListKeysRequest { ids, owner } = request;
        let is_selected = |key: &&ApiKey| {
            owner
                .as_ref()
                .map_or(ids.is_empty(), |owner| key.belongs_to(owner))
        };
        let by_id = ids.iter().filter_map(|id| stored.find(id));
        Ok(sorted(stored.all().filter(is_selected).chain(by_id)))
    }

    pub(super) async fn revoke_keys(
        &self,
        v1::RevokeKeysRequest { ids, author }: v1::RevokeKeysRequest,
    ) -> Result<Vec<ApiKey>, Status> {
        let _turn = self.store.keys().turn().await.map_err(status)?;
        let stored = self.stored_keys().await?;
        let keys = sorted(ids.iter().filter_map(|id| stored.find(id)));
        self.editions().prepare_change(Subject::Keys).await?;
        self.store
            .keys()
            .revoke(stored, &keys)
            .await
            .map_err(status)?;
        let author = author.map(|author| author.name);
        for key in &keys {
            info!(
                id = key.id(),
                key.auth, key.customer, author, "API key revoked"
            );
        }
        Ok(keys)
    }

    pub(super) async fn stored_keys(&self) -> Result<KeySet, Status> {
        self.store
            .keys()
            .latest(&self.known_keys())
            .await
            .map_err(status)
    }
}

/// Returns keys by id, each once.
fn sorted<'k>(keys: impl Iterator<Item = &'k ApiKey>) -> Vec<ApiKey> {
    let mut keys = Vec::from_iter(keys);
    keys.sort_unstable_by_key(|key| key.hash);
    keys.dedup();
    keys.into_iter().cloned().collect()
}
