//! The counters that a stopping server fetches for its file. If all servers stop, the first one to return has
//! every count.

use alloc::vec::Vec;
use core::time::Duration;

use weir_model::partition::{GateId, Partition};

use crate::{
    links::Links,
    message::{Backup, Message},
    owners::Owners,
    time::TICK,
};

/// The number of stored keys at which a server fetches no more, so that a stop needs little time and memory.
const MAX_KEYS: usize = 250_000;

/// Partitions are fetched one at a time, which leaves the links free for requests.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    missing: Vec<Partition>,
    /// The server that has been asked for the last one of `missing`.
    asked: Option<GateId>,
    /// The time until which this server stays for another one that fetches.
    needed_until: Duration,
}

impl Snapshot {
    pub(super) fn begin(&mut self, missing: Vec<Partition>) {
        self.missing = missing;
    }

    pub(super) fn is_over(&self, now: Duration) -> bool {
        self.missing.is_empty() && now >= self.needed_until
    }

    pub(crate) fn note_request(&mut self, now: Duration) {
        self.needed_until = now + TICK;
    }

    pub(crate) fn accept_reply(&mut self, from: GateId) {
        if self.asked.take_if(|asked| *asked == from).is_some() {
            self.missing.pop();
        }
    }

    pub(super) fn unlink(&mut self, member: GateId) {
        self.asked.take_if(|asked| *asked == member);
    }

    /// Asks for the next partition that has a reachable owner. This server stores `keys` so far.
    pub(super) fn ask_next(&mut self, keys: usize, owners: &Owners, links: &mut Links) {
        while self.asked.is_none()
            && let Some(&partition) = self.missing.last()
        {
            let owner = owners.owner(partition);
            self.asked = owner.filter(|&owner| keys < MAX_KEYS && links.has(owner));
            match self.asked {
                Some(owner) => links.send(owner, Message::Backup(Backup::Fetch(partition))),
                None => drop(self.missing.pop()),
            }
        }
    }
}
