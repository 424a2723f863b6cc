//! The changed counters of a server without a fleet, for its file.

use alloc::vec::Vec;

use weir_model::partition::Partition;

use super::state::Engine;
use crate::{
    counter::Counter,
    key::Key,
    message::{Record, RecordKind},
    time::Time,
    window::Window,
};

/// Maximum number of noted keys. Beyond it all keys count as changed.
const MAX_NOTED: usize = 1 << 20;

/// The keys whose counters have changed since they were last taken.
#[derive(Debug, Default)]
pub(super) enum Changes {
    /// The server has no such file.
    #[default]
    Untracked,
    Some(Vec<Key>),
    All,
}

impl Changes {
    pub(super) const fn is_tracked(&self) -> bool {
        !matches!(self, Self::Untracked)
    }

    pub(super) fn note(&mut self, key: Key) {
        match self {
            Self::Some(keys) if keys.len() >= MAX_NOTED => *self = Self::All,
            Self::Some(keys) if keys.last() != Some(&key) => keys.push(key),
            _ => {}
        }
    }
}

impl Engine {
    /// Returns the keys that have changed since the last call, some of them repeatedly. The first call after
    /// [`Engine::mark_all_changed`] returns all keys.
    pub fn take_changed_keys(&mut self) -> Vec<Key> {
        match core::mem::replace(&mut self.changes, Changes::Some(Vec::new())) {
            Changes::Some(keys) => keys,
            Changes::Untracked | Changes::All => {
                let counters = Partition::all().flat_map(|one| self.counts.elastic.counters(one));
                counters.map(|(key, _)| key).collect()
            }
        }
    }

    /// Counts all keys as changed, and tracks changes from now on. Call it for a new file, and after a failed write.
    pub fn mark_all_changed(&mut self) {
        self.changes = Changes::All;
    }

    /// Returns the records of those keys that this server counts. That of an unused key has expired, so that it
    /// cancels earlier ones.
    pub fn records_of(&self, keys: &[Key], now: Time) -> impl Iterator<Item = Record> {
        let owned = keys
            .iter()
            .filter(move |key| self.owns(key.partition(), now));
        owned.map(move |&key| {
            let counter = self.counts.elastic.get(key);
            let counter = counter.unwrap_or(Counter::Window(Window::default()));
            Record::new(key, counter, RecordKind::Elastic, now)
        })
    }

    /// Returns true if this server counts every partition now.
    #[must_use]
    pub fn owns_all(&self, now: Time) -> bool {
        Partition::all().all(|partition| self.owns(partition, now))
    }

    /// Raises counters to those in the file of an earlier process. Returns false, and changes nothing, unless this
    /// server counts every partition.
    pub fn restore(&mut self, records: &[Record], now: Time) -> bool {
        if !self.owns_all(now) {
            return false;
        }
        for record in records {
            let counter = record.counter.imported(now);
            let has_room = self.counts.elastic.raise(record.key, counter, now);
            self.statistics.keys_refused += u64::from(!has_room);
            self.changes.note(record.key);
        }
        true
    }
}
