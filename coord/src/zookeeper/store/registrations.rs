//! The versions of a host's programs, as its `live` znode has them. A gate is older than its node until it is reloaded.

use serde::{Deserialize, Serialize};
use weir_coord_core::record::{LiveRecord, MemberRecord};
use zookeeper_client::Client;

use super::handle::Store;
use crate::zookeeper::{path, policy::PolicyError};

/// A running host.
#[derive(Debug, Serialize, Deserialize)]
pub struct Registration {
    /// Its daemon.
    #[serde(flatten)]
    pub daemon: LiveRecord,
    /// The newest level of the language that all its gates read, if that is below the daemon's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gates_read: Option<u32>,
}

/// The running hosts and the members.
#[derive(Clone, Copy, Debug)]
pub struct Registrations<'s> {
    pub(in crate::zookeeper) store: &'s Store,
}

impl Store {
    /// Returns the access to the running hosts and the members.
    #[must_use]
    pub const fn registrations(&self) -> Registrations<'_> {
        Registrations { store: self }
    }
}

impl Registrations<'_> {
    /// Returns the running hosts, and the members.
    ///
    /// # Errors
    ///
    /// If they cannot be read.
    pub async fn hosts(self) -> Result<(Vec<Registration>, Vec<MemberRecord>), PolicyError> {
        Ok((
            self.store.records(path::LIVE).await?,
            self.store.records(path::ROSTER).await?,
        ))
    }

    /// Sets [`Registration::gates_read`] of this host until it registers again. Returns false if that has failed.
    pub async fn register_gates(self, gates_read: Option<u32>) -> bool {
        let path = &path::live(self.store.node);
        // A repetition is harmless, so this can be retried like a read.
        let update = |client: Client| async move {
            let (data, stat) = client.get_data(path).await?;
            let is_own = stat.ephemeral_owner == client.session_id().0;
            let found = serde_json::from_slice::<Registration>(&data).ok();
            let Some(found) = found.filter(|_| is_own) else {
                return Ok(false);
            };
            if found.gates_read != gates_read {
                let data = serde_json::json!(Registration {
                    gates_read,
                    ..found
                })
                .to_string();
                client
                    .set_data(path, data.as_bytes(), Some(stat.version))
                    .await?;
            }
            Ok(true)
        };
        self.store.access().read(update).await.unwrap_or(false)
    }
}
