//! The places of a lock, as operators see them.

use std::time::Duration;

use weir_model::NodeId;
use zookeeper_client::Error;

use super::{
    kept::{Countdown, KeptRecord, keeper_of},
    lock::{Lock, REVOKED, children, holder_and_fence},
};
use crate::zookeeper::{
    live_path,
    queue::{Recipe, retried},
};

/// The longest text about a holder that is shown, in characters.
const HOLDER_CHARS_MAX: usize = 100;

/// A lock that somebody holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockState {
    /// Its name or path.
    pub name: String,
    /// Its number of slots.
    pub slots: u32,
    /// The holders first, then those who wait, in order.
    pub places: Vec<Place>,
}

/// A holder of a lock, or somebody who waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The path of its znode.
    pub path: String,
    /// The holder's text: a node's name, or the address of a Curator client.
    pub holder: String,
    /// True if it holds a slot.
    pub holds: bool,
    /// True if somebody has asked it to let go. The request replaces the holder's text, unless the slot is kept.
    pub is_revoked: bool,
    /// The time of its arrival by the clock of ZooKeeper's leader, in milliseconds since 1970.
    pub since_ms: i64,
    /// The fencing number.
    pub fence: u64,
    /// Set if a host keeps the slot.
    pub kept: Option<KeptPlace>,
    /// The processes that hold the slot after the command has ended; empty while it runs.
    pub left_behind: String,
}

/// The state of a slot that a host keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptPlace {
    /// The host's identity.
    pub keeper: NodeId,
    /// True if the host is a member whose daemon does not run.
    pub is_gone: bool,
    /// The longest time until the slot is free again; `None` is never.
    pub left: Option<Duration>,
}

impl Lock {
    /// Reads the places of the mutex and of the semaphore.
    pub(super) async fn state(&self) -> Result<LockState, Error> {
        let (stored, version) = self.stored_slots().await?;
        let queue = self.queue(self.name.path.clone(), Recipe::Curator).await?;
        let leases = self.queue(self.name.leases(), Recipe::Lease).await?;
        let turns = self.name.queue_for_leases();
        let turns = self.queue(turns, Recipe::Curator).await?;
        // The first in the queue for leases has one already. Without a stored number, all others hold.
        let has_lease = usize::from(!turns.is_empty() && !leases.is_empty());
        let leased = match version {
            Some(_) if stored > 1 => stored as usize,
            _ => leases.len() - has_lease,
        };
        let mut places = Vec::new();
        for (paths, holders) in [(&queue[..], 1), (&leases, leased), (&turns[has_lease..], 0)] {
            for (index, path) in paths.iter().enumerate() {
                places.extend(self.place(path, index < holders).await?);
            }
        }
        places.sort_by_key(|place| !place.holds);
        Ok(LockState {
            name: self.name.name.clone(),
            slots: stored,
            places,
        })
    }

    async fn queue(&self, directory: String, recipe: Recipe) -> Result<Vec<String>, Error> {
        let names = recipe.in_order(children(&self.client, &directory).await?);
        let paths = names.iter().map(|name| format!("{directory}/{name}"));
        Ok(paths.collect())
    }

    /// Reads a place; `None` if it is gone.
    async fn place(&self, path: &str, holds: bool) -> Result<Option<Place>, Error> {
        let Some(stat) = retried(|| self.client.check_stat(path)).await? else {
            return Ok(None);
        };
        let data = match retried(|| self.client.get_data(path)).await {
            Ok((data, _)) => data,
            Err(Error::NoAuth) => b"unknown, not readable".to_vec(),
            Err(Error::NoNode) => return Ok(None),
            Err(error) => return Err(error),
        };
        let (mut holder, _) = holder_and_fence(&data);
        let is_revoked = data == REVOKED;
        if is_revoked {
            "unknown, asked to let go".clone_into(&mut holder);
        }
        let mut kept = None;
        if let Some(keeper) = keeper_of(path).filter(|_| stat.ephemeral_owner == 0) {
            let record = self.record(keeper).await?;
            kept = Some(self.kept_place(keeper, record.as_ref()).await?);
            holder = record.map_or(holder, |record| record.holder);
        }
        // The text may be another client's, so it must not control a terminal.
        let shown = holder.chars().filter(|letter| !letter.is_control());
        Ok(Some(Place {
            path: path.to_owned(),
            holder: shown.take(HOLDER_CHARS_MAX).collect(),
            holds,
            is_revoked,
            since_ms: stat.ctime,
            fence: self.fence_of(&data, &stat).await?,
            left_behind: if holds {
                self.note(path).await?
            } else {
                String::new()
            },
            kept,
        }))
    }

    async fn kept_place(
        &self,
        keeper: NodeId,
        record: Option<&KeptRecord>,
    ) -> Result<KeptPlace, Error> {
        let live = format!("{}{}", self.name.fleet, live_path(keeper));
        let is_live = retried(|| self.client.check_stat(&live)).await?.is_some();
        Ok(KeptPlace {
            keeper,
            is_gone: !is_live && record.is_some_and(|record| record.is_member),
            left: record.and_then(|record| record.countdown.map(Countdown::left)),
        })
    }
}
