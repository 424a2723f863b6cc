//! Makes this region's API keys and overrides equal to the source's.
//!
//! Removals come first. So a full shard has room.

use std::collections::BTreeMap;

use tonic::Status;
use weir_coord::zookeeper::table::{Change, Row as _};
use weir_model::requests::{ApiKey, Override};
use weir_system::in_background;

use crate::{
    regions::editions::Rows,
    requests::{LocalCopy, status},
};

pub(super) async fn store_keys(copy: &LocalCopy, offered: Rows<ApiKey>) -> Result<(), Status> {
    let (mut stored, own, _) = copy.editions().keys().await.map_err(status)?;
    let (revoked, added) = in_background(move || {
        let revoked = own
            .missing_in(&offered, 0)
            .filter(|(_, successor)| successor.is_none());
        let revoked = BTreeMap::from_iter(revoked.map(|(key, _)| (key.id(), None)));
        let added = BTreeMap::from_iter(
            offered
                .missing_in(&own, 0)
                .map(|(key, _)| (key.id(), Some(key.clone()))),
        );
        (revoked, added)
    })
    .await;
    if !revoked.is_empty() {
        copy.store()
            .keys()
            .copy(stored.clone(), revoked)
            .await
            .map_err(status)?;
        stored = copy.store().keys().latest(&stored).await.map_err(status)?;
    }
    if added.is_empty() {
        return Ok(());
    }
    copy.store()
        .keys()
        .copy(stored, added)
        .await
        .map_err(status)
}

pub(super) async fn store_overrides(
    copy: &LocalCopy,
    offered: Rows<Override>,
) -> Result<(), Status> {
    let own = copy.editions().known_overrides().await.map_err(status)?;
    let now_ms = weir_clock::passed_ms();
    let (removals, new) = in_background(move || {
        let removed = own
            .missing_in(&offered, now_ms)
            .filter(|(_, successor)| successor.is_none());
        let removals = removed.map(|(row, _)| Change::Remove {
            key: row.key().clone(),
            origin: Some(row.origin().to_owned()),
        });
        let new = offered.missing_in(&own, now_ms).map(|(row, _)| row.clone());
        (Vec::from_iter(removals), Vec::from_iter(new))
    })
    .await;
    copy.copy_overrides(removals).await?;
    if new.is_empty() {
        return Ok(());
    }
    copy.copy_overrides(new.into_iter().map(Change::Put).collect())
        .await
}
