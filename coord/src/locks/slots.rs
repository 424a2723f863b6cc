//! The number of slots of a lock. Curator's layout has no room for it, so the fleet stores it.
//!
//! The transaction that changes the number also deletes the lock's directories, so it fails while anybody holds
//! the lock or waits. A contender reads the number again once it holds the lock. So all holders have the same.

use zookeeper_client::{CreateMode, Error};

use super::{
    failure::{LockFailure, SLOTS_MAX},
    lock::{Lock, children, commit},
    name::split,
};
use crate::zookeeper::queue::{Recipe, retried};

impl Lock {
    /// Returns the stored number, or 1, and the version of its znode.
    pub(super) async fn stored_slots(&self) -> Result<(u32, Option<i32>), Error> {
        let path = self.name.slots();
        match retried(|| self.client.get_data(&path)).await {
            Ok((data, stat)) => {
                let slots = String::from_utf8_lossy(&data).trim().parse().unwrap_or(1);
                Ok((slots.clamp(1, SLOTS_MAX), Some(stat.version)))
            }
            Err(Error::NoNode) => Ok((1, None)),
            Err(error) => Err(error),
        }
    }

    /// Returns the number to take the lock with. Stores `wanted` if it differs from the stored one.
    pub(super) async fn agree_on_slots(&self, wanted: Option<u32>) -> Result<u32, LockFailure> {
        loop {
            let (stored, version) = self.stored_slots().await?;
            let Some(wanted) = wanted.filter(|wanted| *wanted != stored) else {
                return Ok(stored);
            };
            match retried(|| self.store_slots(wanted, stored, version)).await {
                Ok(()) => return Ok(wanted),
                Err(Error::NotEmpty) => return Err(LockFailure::OtherSlots(stored)),
                // The number or a directory has changed since it was read.
                Err(Error::NoNode | Error::NodeExists | Error::BadVersion) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    async fn store_slots(&self, slots: u32, old: u32, version: Option<i32>) -> Result<(), Error> {
        let (path, data) = (self.name.slots(), slots.to_string());
        self.make_containers(&self.name.path).await?;
        self.make_directory(split(&path).0).await?;
        let mut writer = self.client.new_multi_writer();
        // This comes first, so `NotEmpty` proves that the old number still holds.
        if version.is_some() {
            writer.add_set_data(&path, data.as_bytes(), version)?;
        } else {
            let options = CreateMode::Persistent.with_acls(self.acls);
            writer.add_create(&path, data.as_bytes(), &options)?;
        }
        let found = children(&self.client, &self.name.path).await?;
        let has_queue = !Recipe::Curator.in_order(found.clone()).is_empty();
        // Leases beside a stored number of 1 are those of other programs, which this host joins.
        if old > 1 || has_queue || !self.has_leases().await? {
            for directory in [self.name.leases(), self.name.queue_for_leases()] {
                if found.iter().any(|name| name == split(&directory).1) {
                    writer.add_delete(&directory, None)?;
                }
            }
            writer.add_delete(&self.name.path, None)?;
        }
        commit(writer).await
    }

    /// Returns true if anybody holds the lock as a semaphore.
    pub(super) async fn has_leases(&self) -> Result<bool, Error> {
        Ok(!self.leases().await?.is_empty())
    }

    /// Returns the names of the leases, oldest first.
    pub(super) async fn leases(&self) -> Result<Vec<String>, Error> {
        let found = children(&self.client, &self.name.leases()).await?;
        Ok(Recipe::Lease.in_order(found))
    }
}
