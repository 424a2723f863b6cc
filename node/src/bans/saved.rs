//! The bans on disk: the store of a host alone, and in a fleet the copy for a start without ZooKeeper.

use std::{io, path::Path, time::Duration};

use serde::{Deserialize, Serialize, Serializer};
use tokio::{sync::watch, time::sleep};
use weir_coord::zookeeper::{
    Ban,
    table::{Freshness, Row as _, Snapshot},
};
use weir_system::saved::SavedJson;

/// The file's name in the state directory.
pub(crate) const FILE: &str = "bans.json";
/// The pause after a write of the copy is at least this long.
const MIN_PAUSE: Duration = Duration::from_millis(100);
/// The pause grows by this for each row, to under 3 s. That bounds both the load of the disk and the copy's age.
const PAUSE_PER_ROW: Duration = Duration::from_micros(20);

#[derive(Debug, Serialize, Deserialize)]
struct Content<Row> {
    /// Identifies the table in ZooKeeper of which this is a copy.
    table_created_at_ms: Option<i64>,
    /// The times of its shards' states, by which this host finds out that ZooKeeper has lost them.
    #[serde(default)]
    shard_times_ms: Vec<i64>,
    bans: Vec<Row>,
}

/// A table in the form of [`Content`].
#[derive(Clone)]
struct SavedTable(Snapshot<Ban>);

impl Serialize for SavedTable {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(bans) = self;
        // This host's clock may be wrong, and its copy may have to restore the fleet's table.
        let ended_ms = bans.created_at_ms.map_or_else(weir_clock::passed_ms, |_| 0);
        let content = Content {
            table_created_at_ms: bans.created_at_ms,
            shard_times_ms: bans.times_ms().to_vec(),
            bans: bans.rows(ended_ms).collect(),
        };
        content.serialize(serializer)
    }
}

/// The file in the state directory. Its version is the format of the rows.
#[derive(Clone, Debug)]
pub(super) struct SavedFile(SavedJson<Content<Ban>>);

impl SavedFile {
    pub(super) fn new(state_dir: &Path, fleet: &str) -> Self {
        Self(SavedJson::new(state_dir.join(FILE), "the bans", Ban::NEWEST_FORMAT).of_fleet(fleet))
    }

    /// Returns the content, unless the file is missing, unusable or another fleet's.
    pub(super) fn read(&self) -> Option<Snapshot<Ban>> {
        let content = self.0.read()?;
        let mut saved = Snapshot::default();
        saved.freshness = Freshness::Stale;
        for ban in content.bans {
            saved.put(ban);
        }
        saved.set_source(content.table_created_at_ms, &content.shard_times_ms);
        Some(saved)
    }

    /// Replaces the file.
    pub(super) fn write(&self, bans: &Snapshot<Ban>) -> io::Result<()> {
        self.0.write(SavedTable(bans.clone()))
    }

    /// Saves the states of a copy that follow ZooKeeper, until the table has ended.
    pub(super) async fn save_each(self, mut copy: watch::Receiver<Snapshot<Ban>>) -> Option<()> {
        let (sender, states) = watch::channel(SavedTable(Snapshot::default()));
        tokio::spawn(self.0.save_each(states));
        let state_of = |bans: &Snapshot<Ban>| {
            (
                bans.generation(),
                bans.created_at_ms,
                bans.times_ms().to_vec(),
            )
        };
        let mut saved = Some(copy.borrow().clone())
            .filter(|bans| bans.freshness == Freshness::Stale)
            .map(|bans| state_of(&bans));
        loop {
            let unsaved = copy.wait_for(|bans| {
                bans.freshness != Freshness::Incomplete && Some(state_of(bans)) != saved
            });
            let bans = unsaved.await.ok()?.clone();
            saved = Some(state_of(&bans));
            let rows = bans.count();
            sender.send_replace(SavedTable(bans));
            sleep(MIN_PAUSE + PAUSE_PER_ROW * rows as u32).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_keeps_ended_bans_and_the_identity_of_its_table() {
        let directory = tempfile::tempdir().unwrap();
        let file = SavedFile::new(directory.path(), "edge");
        assert!(file.read().is_none());
        let mut bans = Snapshot::default();
        bans.created_at_ms = Some(7);
        for (prefix, ends_at_ms) in [("198.51.100.7", u64::MAX), ("198.51.100.8", 1)] {
            bans.put(Ban {
                prefix: prefix.parse().unwrap(),
                origin: "edge-1".to_owned(),
                ends_at_ms,
                reason: String::new(),
                copied_from: None,
            });
        }
        file.write(&bans).unwrap();
        let saved = file.read().unwrap();
        assert!(saved.rows(0).eq(bans.rows(0)) && saved.created_at_ms == Some(7));
    }
}
