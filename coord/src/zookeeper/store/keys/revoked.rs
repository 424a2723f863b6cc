//! The ids of revoked keys, in a znode of their own.
//!
//! They are not in the shards of the keys, whose digests the regions of different releases compare. The list only
//! grows until it is full, so two copies of it are joined, and neither replaces the other.

use tokio::sync::watch;
use weir_model::requests::RevokedKeys;
use weir_system::in_background;
use zookeeper_client::Client;

use super::Keys;
use super::MAX_RIVALS;
use crate::zookeeper::{
    path::REVOKED_KEYS,
    policy::{PolicyError, unread},
    store::{
        changes::{Changes, Part},
        handle::{contended, if_present},
    },
};

impl Keys<'_> {
    /// Returns the stored list, after all earlier writes.
    ///
    /// # Errors
    ///
    /// If it cannot be read.
    pub async fn revoked(self) -> Result<RevokedKeys, PolicyError> {
        Ok(self.read_revoked().await?.0)
    }

    /// Keeps `copy` equal to the stored list, until the shell ends. Ids that ZooKeeper has lost are stored again.
    pub async fn mirror_revoked(self, copy: &watch::Sender<RevokedKeys>) {
        let mut changes = Changes::new(self.store, REVOKED_KEYS, Part::Data);
        while changes.next().await {
            let known = copy.borrow().clone();
            match self.add_earlier_revocations(known).await {
                Ok(all) => {
                    copy.send_if_modified(|copy| std::mem::replace(copy, all) != *copy);
                }
                Err(error) => changes.failed(error.to_string()).await,
            }
        }
    }

    /// Adds the ids that the stored list lacks as its oldest ones, and returns the result.
    pub(in crate::zookeeper) async fn add_earlier_revocations(
        self,
        earlier: RevokedKeys,
    ) -> Result<RevokedKeys, PolicyError> {
        self.change_revoked(move |stored| earlier.followed_by(stored))
            .await
    }

    /// Adds ids as the newest ones. It is called before the keys are deleted, so that no failure leaves one out.
    pub(super) async fn add_revocations(self, new: RevokedKeys) -> Result<(), PolicyError> {
        if new == RevokedKeys::default() {
            return Ok(());
        }
        self.change_revoked(move |stored| stored.followed_by(&new))
            .await
            .map(drop)
    }

    async fn change_revoked(
        self,
        change: impl FnOnce(&RevokedKeys) -> RevokedKeys + Clone + Send + 'static,
    ) -> Result<RevokedKeys, PolicyError> {
        for _ in 0..MAX_RIVALS {
            let (stored, version) = self.read_revoked().await?;
            let change = change.clone();
            let (wanted, stored) = in_background(move || (change(&stored), stored)).await;
            if wanted == stored {
                return Ok(wanted);
            }
            self.store.require_fleet().await?;
            if self
                .store
                .put(REVOKED_KEYS, wanted.as_bytes(), version)
                .await?
            {
                return Ok(wanted);
            }
        }
        Err(contended())
    }

    /// Returns the list, and the version of its znode if that exists.
    async fn read_revoked(self) -> Result<(RevokedKeys, Option<i32>), PolicyError> {
        let read = |client: Client| async move { if_present(client.get_data(REVOKED_KEYS).await) };
        let Some((data, stat)) = self
            .store
            .access()
            .read_latest(read)
            .await
            .map_err(unread)?
        else {
            return Ok(Default::default());
        };
        let stored = in_background(move || RevokedKeys::from_bytes(&data)).await;
        Ok((stored, Some(stat.version)))
    }
}
