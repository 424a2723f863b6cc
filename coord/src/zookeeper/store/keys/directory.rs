//! The directory of the keys: the history of their changes, and the znodes that have them.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use weir_model::requests::ApiKey;
use zookeeper_client::{Client, Error, MultiReadResult, Stat};

use crate::zookeeper::{
    link::parse,
    path::{API_KEYS, TERM},
    store::{ZnodeState, if_present},
    table::{History, history::Write, shard_index, shard_path},
};

/// The directory's own data.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct DirectoryRecord {
    /// The time of the last change, if the keys were only stored again since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) recovered_from_ms: Option<i64>,
    /// The last changes. A node of 0.8.0 drops them when it makes one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) writes: Vec<Write>,
}

/// The state of the directory's own data, which each transaction replaces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Head {
    /// `None` if the directory does not exist.
    pub(super) version: Option<i32>,
    pub(super) history: History,
}

impl Head {
    /// Reads the head; `None` if the directory does not exist.
    pub(super) async fn read(client: Client) -> Result<Option<Self>, Error> {
        let found = if_present(client.get_data(API_KEYS).await)?;
        Ok(found.map(|(data, stat)| Self {
            version: Some(stat.version),
            history: history_of(&data, stat.mtime).0,
        }))
    }
}

/// The directory, as it was read.
#[derive(Clone, Debug, Default)]
pub(in crate::zookeeper) struct Directory {
    pub(super) revision: ZnodeState,
    pub(super) head: Head,
    /// The keys with a znode of their own.
    pub(super) ids: BTreeSet<String>,
    /// The znodes of the table. Their states are at least as new as the rest, so a key that moves is never missed.
    pub(super) shards: BTreeMap<u8, Stat>,
}

/// Returns the time of the last change of the keys, and true if they were stored again since. The arguments are
/// the data of the directory and the time of its last write.
pub(in crate::zookeeper) fn time_of_keys(data: &[u8], written_at_ms: i64) -> (i64, bool) {
    let (history, is_recovered) = history_of(data, written_at_ms);
    (history.time_ms(), is_recovered)
}

fn history_of(data: &[u8], written_at_ms: i64) -> (History, bool) {
    // Without a record, only older nodes have changed keys.
    parse::<DirectoryRecord>(data).map_or_default(|record| {
        let time_ms = record.recovered_from_ms.unwrap_or(written_at_ms);
        (
            History::new(record.writes, time_ms),
            record.recovered_from_ms.is_some(),
        )
    })
}

impl Directory {
    /// Returns true if it lacks changes of a state that was read earlier.
    pub(super) fn lacks(&self, known: ZnodeState) -> bool {
        self.revision.lacks(&self.head.history, known)
    }

    /// Reads the directory after all earlier writes. A server handles the requests of a session in their order, so
    /// this takes one round trip unless it finds a table that was not expected.
    pub(super) async fn read(client: Client, expects_table: bool) -> Result<Self, Error> {
        let expected = async {
            match expects_table {
                true => shard_states(&client).await,
                false => Ok(BTreeMap::new()),
            }
        };
        let (_, mut directory, shards) =
            tokio::try_join!(biased; client.sync(TERM), Self::list(&client), expected)?;
        directory.shards = match directory.revision.has_table && !expects_table {
            true => shard_states(&client).await?,
            false => shards,
        };
        Ok(directory)
    }

    /// Reads the data and the children in one request, so that they belong together.
    async fn list(client: &Client) -> Result<Self, Error> {
        let mut reader = client.new_multi_reader();
        reader.add_get_data(API_KEYS)?;
        reader.add_get_children(API_KEYS)?;
        let mut directory = Self {
            revision: ZnodeState::MISSING,
            ..Self::default()
        };
        for result in reader.commit().await? {
            match result {
                MultiReadResult::Data { data, stat } => {
                    let (history, is_recovered) = history_of(&data, stat.mtime);
                    directory.revision = ZnodeState::new(&stat, history.time_ms(), is_recovered);
                    let version = Some(stat.version);
                    directory.head = Head { version, history };
                }
                MultiReadResult::Children { children } => directory.ids.extend(children),
                MultiReadResult::Error { err } if err != Error::NoNode => return Err(err),
                _ => {}
            }
        }
        let children = directory.ids.len();
        directory
            .ids
            .retain(|name| shard_index::<ApiKey>(&path_of(name)).is_none());
        directory.revision.has_table = directory.ids.len() < children;
        Ok(directory)
    }
}

async fn shard_states(client: &Client) -> Result<BTreeMap<u8, Stat>, Error> {
    let checks = (0..=u8::MAX).map(|index| client.check_stat(&shard_path::<ApiKey>(index)));
    let states = (0..=u8::MAX).zip(try_join_all(checks).await?);
    Ok(states
        .filter_map(|(index, stat)| Some((index, stat?)))
        .collect())
}

pub(super) fn path_of(id: &str) -> String {
    format!("{API_KEYS}/{id}")
}
