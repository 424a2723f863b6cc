//! The wait for the counts and rows of the other servers, after a take-over or a pause.

use alloc::collections::{BTreeMap, BTreeSet};
use core::{mem, time::Duration};

use weir_model::partition::{GateId, Partition};

use crate::{
    links::Links,
    message::{Backup, Message},
    owners::Owners,
    peer::{Origin, Pending},
};

/// The longest pause after which this server still trusts its rows. The others close a silent link after twice this
/// time, and take its partitions.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// Maximum time of a wait. After it this server counts with what it has.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of requests that wait. Further ones are decided without an owner.
const MAX_HELD: usize = 16_384;

/// A round trip to all other servers. Links keep the order, so a server's counts and rows arrive before its reply.
///
/// Invariant: `awaited` is empty and `follows_pause` is false unless some partition is `closed`.
#[derive(Debug, Default)]
pub(crate) struct Barrier {
    /// The partitions whose requests wait.
    closed: BTreeSet<Partition>,
    /// The number of the latest [`Backup::Flush`], and the servers that have not replied to it.
    number: u64,
    awaited: BTreeSet<GateId>,
    ends_at: Duration,
    follows_pause: bool,
    /// True if a link has ended since the pause.
    is_rejoining: bool,
    /// The time of the engine's latest input.
    ran_at: Duration,
    held: BTreeMap<u64, Pending>,
}

impl Barrier {
    pub(crate) fn is_open(&self) -> bool {
        self.closed.is_empty()
    }

    pub(crate) fn is_closed_for(&self, partition: Partition) -> bool {
        self.closed.contains(&partition)
    }

    /// Returns true while all rows and counts of this server may be outdated.
    pub(super) const fn follows_pause(&self) -> bool {
        self.follows_pause
    }

    pub(super) const fn is_rejoining(&self) -> bool {
        self.is_rejoining
    }

    /// Returns the time after which an input would follow a pause.
    pub(crate) fn trusts_rows_until(&self) -> Duration {
        self.ran_at + MAX_PAUSE
    }

    /// Closes all partitions if the process has not run for a while. Call it before each input.
    pub(crate) fn notice_pause(&mut self, links: &mut Links, now: Duration) {
        if now > mem::replace(&mut self.ran_at, now) + MAX_PAUSE {
            self.close(Partition::all(), links, now);
            self.follows_pause = !self.is_open();
        }
    }

    /// Begins a round trip, if any other server keeps copies.
    pub(super) fn close(
        &mut self,
        partitions: impl Iterator<Item = Partition>,
        links: &mut Links,
        now: Duration,
    ) {
        self.awaited = links.linked().collect();
        if self.awaited.is_empty() {
            return;
        }
        self.closed.extend(partitions);
        self.number += 1;
        self.ends_at = now + TIMEOUT;
        for &member in &self.awaited {
            links.send(member, Message::Backup(Backup::Flush(self.number)));
        }
    }

    pub(super) fn link(&mut self, member: GateId, links: &mut Links) {
        if !self.is_open() && links.has(member) {
            self.awaited.insert(member);
            links.send(member, Message::Backup(Backup::Flush(self.number)));
        }
    }

    /// Stops waiting for a server, and drops its requests: it decides them in another way.
    pub(super) fn unlink(&mut self, member: GateId) {
        self.awaited.remove(&member);
        self.is_rejoining = self.follows_pause;
        self.held
            .retain(|_, held| !matches!(held.origin, Origin::Relay(from, _) if from == member));
    }

    pub(crate) fn accept_reply(&mut self, from: GateId, number: u64) {
        if number == self.number {
            self.awaited.remove(&from);
        }
    }

    /// Opens all partitions if the wait is over.
    pub(super) fn try_open(&mut self, owners: &Owners, links: &Links, now: Duration) {
        let is_over = if self.follows_pause {
            // Silence and closed links are results of the pause, so they say nothing about the others.
            self.awaited.is_empty() && owners.rows().all(|(_, row)| links.reaches(row.owner))
        } else {
            (self.awaited.iter()).all(|&member| links.is_silent(member, now))
        };
        if is_over || now >= self.ends_at {
            self.closed.clear();
            self.awaited.clear();
            self.follows_pause = false;
            self.is_rejoining = false;
        }
    }

    /// Keeps a request until the barrier opens. Returns false if there is no room.
    pub(crate) fn hold(&mut self, id: u64, pending: Pending) -> bool {
        let has_room = self.held.len() < MAX_HELD;
        if has_room {
            self.held.insert(id, pending);
        }
        has_room
    }

    pub(crate) fn remove(&mut self, id: u64) -> Option<Pending> {
        self.held.remove(&id)
    }

    /// Returns the oldest request that has waited, once the barrier is open.
    pub(crate) fn release(&mut self) -> Option<(u64, Pending)> {
        self.is_open().then(|| self.held.pop_first())?
    }
}
