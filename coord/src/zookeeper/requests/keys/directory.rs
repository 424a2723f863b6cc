//! The directory of the keys: the time of their last change, and the znodes that have them.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use weir_model::requests::ApiKey;
use zookeeper_client::{Client, Error, MultiReadResult, Stat};

use crate::zookeeper::{
    link::parse,
    path::{API_KEYS, TERM},
    requests::Revision,
    table::{shard_index, shard_path},
};

/// The directory's own data.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct DirectoryRecord {
    /// The time of the last change, if the keys were only stored again since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) recovered_from_ms: Option<i64>,
}

/// The directory, as it was read.
#[derive(Clone, Debug, Default)]
pub(in crate::zookeeper) struct Directory {
    pub(super) revision: Revision,
    /// The version of its data; `None` if it does not exist.
    pub(super) version: Option<i32>,
    /// The keys with a znode of their own.
    pub(super) ids: BTreeSet<String>,
    /// The znodes of the table. Their states are at least as new as the rest, so a key that moves is never missed.
    pub(super) shards: BTreeMap<u8, Stat>,
}

/// Returns the time of the last change of the keys, and true if they were stored again since. The arguments are
/// the data of the directory and the time of its last write.
pub(in crate::zookeeper) fn time_of_keys(data: &[u8], written_at_ms: i64) -> (i64, bool) {
    match parse::<DirectoryRecord>(data).map(|record| record.recovered_from_ms) {
        Ok(Some(changed_at_ms)) => (changed_at_ms, true),
        Ok(None) => (written_at_ms, false),
        // Only older nodes have changed keys.
        Err(_) => (0, false),
    }
}

impl Directory {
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
            revision: Revision::MISSING,
            ..Self::default()
        };
        for result in reader.commit().await? {
            match result {
                MultiReadResult::Data { data, stat } => {
                    let (changed_at_ms, is_recovered) = time_of_keys(&data, stat.mtime);
                    directory.revision = Revision::new(&stat, changed_at_ms, is_recovered);
                    directory.version = Some(stat.version);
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
