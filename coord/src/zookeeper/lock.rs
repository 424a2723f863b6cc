//! A distributed lock for changes that read before they write.
//!
//! A lock is not a fence: its holder's session may end unnoticed. So writes under a lock check the
//! lock's znode. The fencing number protects resources outside ZooKeeper.

use std::time::Duration;

use thiserror::Error;
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};
use weir_model::NodeId;
use zookeeper_client::{Acls, Error};

use super::{
    link::{Access, Link},
    outcome::explain,
    path,
    queue::{Contender, Recipe},
};

/// The subject of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockName {
    /// Changes of the members.
    Roster,
    /// Changes of the policy.
    Policy,
}

impl LockName {
    /// All locks. Their directories are created with the fleet.
    pub(super) const ALL: [Self; 2] = [Self::Roster, Self::Policy];

    pub(super) fn directory(self) -> String {
        let name = match self {
            Self::Roster => "roster",
            Self::Policy => "policy",
        };
        format!("{}/{name}", path::LOCKS)
    }
}

/// The reason why a lock was not taken. No znode remains.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LockError {
    /// The lock was not free in time.
    #[error("the lock was not free within {patience:?}")]
    Timeout {
        /// The time limit.
        patience: Duration,
    },
    /// This host had no connection to ZooKeeper in time.
    #[error(
        "no server of ZooKeeper answered in time, so nothing was changed; `weir status` names the servers"
    )]
    Unreachable,
    /// ZooKeeper refused, or the session ended.
    #[error("the lock could not be taken: {}", explain(.0))]
    Failed(Error),
}

/// A lock that is held until it is released or dropped, or the session ends.
#[derive(Debug)]
pub struct Guard {
    contender: Contender,
    path: String,
    fencing: u64,
}

impl Guard {
    /// Returns a number that is larger than that of every earlier holder. It is the id of the
    /// transaction that created the znode. The sequence number would restart if the directory were
    /// recreated.
    #[must_use]
    pub fn fencing(&self) -> u64 {
        self.fencing
    }

    /// Returns the path of the znode that exists while the lock is held.
    pub(super) fn path(&self) -> &str {
        &self.path
    }

    /// Releases the lock and waits for the result. A dropped lock is released in the background.
    pub async fn release(self) {
        self.contender.withdraw().await;
    }
}

/// Waits for the lock.
pub(super) async fn acquire(
    link: &watch::Receiver<Link>,
    acls: Acls<'static>,
    name: LockName,
    holder: NodeId,
    patience: Duration,
) -> Result<Guard, LockError> {
    let by = Instant::now() + patience;
    let Some(client) = Access::new(link, patience).client().await else {
        return Err(LockError::Unreachable);
    };
    let contender = Contender::new(client, name.directory(), Recipe::Internal);
    let data = holder.to_string();
    match timeout_at(by, contender.take(&acls, data.as_bytes())).await {
        Ok(Ok((path, fencing))) => Ok(Guard {
            contender,
            path,
            fencing,
        }),
        Ok(Err(error)) => Err(LockError::Failed(error)),
        Err(_) if !link.borrow().is_up => Err(LockError::Unreachable),
        Err(_) => Err(LockError::Timeout { patience }),
    }
}
