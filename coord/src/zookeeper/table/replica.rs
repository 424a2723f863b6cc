//! This host's copy of a table, and the reads that keep it equal to ZooKeeper's.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::try_join_all;
use tokio::sync::watch;
use weir_system::{in_background, unix_ms};
use zookeeper_client::{Client, Error, Stat};

use super::{
    rows::{Row, SHARDS, Shard, Unreadable, shard_path},
    snapshot::Snapshot,
};
use crate::zookeeper::{
    outcome::explain,
    path,
    policy::{PolicyError, fleet_missing, unread},
    requests::{RequestsStore, if_present},
};

/// The data of a directory that a node has created for its copy of a lost table.
pub(in crate::zookeeper) const RECOVERED: &[u8] = br#"{"is_recovered":true}"#;
/// Maximum number of znodes that are read or written at once.
pub(super) const SHARDS_PER_ROUND: usize = 16;

/// The state of a znode when it was last read or written.
#[derive(Clone, Debug)]
pub(super) enum Znode {
    /// It is not known.
    Unread,
    Missing,
    /// The copy has its rows.
    Read(Stat),
    /// The next change replaces it with the last good rows.
    Malformed(Stat),
    /// This node can neither read nor replace it, for this reason.
    Closed(String),
}

/// The copy, with the znodes from which it was made.
#[derive(Debug)]
pub(super) struct Replica<R> {
    pub(super) store: RequestsStore,
    copy: watch::Sender<Snapshot<R>>,
    znodes: Vec<Znode>,
}

impl<R: Row> Replica<R> {
    pub(super) fn new(store: RequestsStore, copy: watch::Sender<Snapshot<R>>) -> Self {
        Self {
            store,
            copy,
            znodes: vec![Znode::Unread; SHARDS],
        }
    }

    pub(super) fn znode(&self, index: u8) -> &Znode {
        &self.znodes[usize::from(index)]
    }

    pub(super) fn shard(&self, index: u8) -> Arc<Shard<R>> {
        Arc::clone(&self.copy.borrow().shards()[usize::from(index)])
    }

    /// Returns the number of writes to the znodes that were read.
    pub(super) fn writes(&self) -> u64 {
        let writes = self.znodes.iter().map(|znode| match znode {
            Znode::Read(stat) | Znode::Malformed(stat) => {
                u64::from(stat.version.cast_unsigned()) + 1
            }
            Znode::Unread | Znode::Missing | Znode::Closed(_) => 0,
        });
        writes.sum()
    }

    /// Begins a round, whose reads include all earlier writes. If ZooKeeper has lost the table, it stores the copy
    /// again first. Returns false if there is no table.
    pub(super) async fn open(&mut self) -> Result<bool, PolicyError> {
        let mut found = self.created_at_ms().await?;
        let known = self.copy.borrow().created_at_ms;
        if found == known {
            return Ok(found.is_some());
        }
        if known.is_some() && self.copy.borrow().rows(unix_ms()).next().is_some() {
            found = Some(self.create(RECOVERED).await?);
            self.store_again().await?;
        }
        self.copy.send_modify(|copy| copy.created_at_ms = found);
        Ok(found.is_some())
    }

    /// Creates the directory unless it exists, and returns the time of its creation.
    pub(super) async fn create(&self, data: &[u8]) -> Result<i64, PolicyError> {
        let options = self.store.persistent();
        let created = self.store.write(|writer| {
            // A root with children is never initialised, so the fleet has to exist first.
            writer.add_check_version(path::TERM, -1)?;
            writer.add_create(R::DIRECTORY, data, &options)
        });
        created.await?;
        self.created_at_ms().await?.ok_or_else(fleet_missing)
    }

    async fn created_at_ms(&self) -> Result<Option<i64>, PolicyError> {
        let check = |client: Client| async move { client.check_stat(R::DIRECTORY).await };
        let found = self.store.access().read_latest(check).await;
        Ok(found.map_err(unread)?.map(|stat| stat.ctime))
    }

    /// Creates the missing znodes. The empty ones keep a host that returns later from adding rows which were
    /// removed while it was away.
    async fn store_again(&self) -> Result<(), PolicyError> {
        tracing::warn!(
            path = R::DIRECTORY,
            "ZooKeeper lost a table; storing this host's copy again"
        );
        let options = &self.store.persistent();
        let shards = self.copy.borrow().shards().to_vec();
        let encode_all =
            move || Vec::from_iter((0..=u8::MAX).zip(shards.iter().map(|one| one.encode())));
        for znodes in in_background(encode_all).await.chunks(SHARDS_PER_ROUND) {
            let creations = znodes.iter().map(|(index, data)| {
                let path = shard_path::<R>(*index);
                self.store
                    .write(move |writer| writer.add_create(&path, data, options))
            });
            try_join_all(creations).await?;
        }
        Ok(())
    }

    /// Returns the shards whose znodes may differ from the copy. It reads no rows.
    pub(super) async fn compare(&mut self) -> Result<Vec<u8>, PolicyError> {
        if !self.open().await? {
            self.record((0..=u8::MAX).map(|index| (index, Znode::Missing, Some(Arc::default()))));
            return Ok(Vec::new());
        }
        let check = |client: Client| {
            try_join_all((0..=u8::MAX).map(|index| {
                let checked = client.check_stat(&shard_path::<R>(index));
                async move {
                    match checked.await {
                        Ok(stat) => Ok((index, Ok(stat))),
                        Err(Error::NoAuth) => Ok((index, Err(()))),
                        Err(error) => Err(error),
                    }
                }
            }))
        };
        let stats = self.store.access().read(check).await.map_err(unread)?;
        let differs = |(index, stat): &(u8, Result<Option<Stat>, ()>)| {
            !stat.is_ok_and(|stat| self.znode(*index).is_at(stat.as_ref()))
        };
        Ok(stats.into_iter().filter(differs).map(|one| one.0).collect())
    }

    /// Reads znodes into the copy, after [`Self::open`]. Returns the number of bytes that it has received.
    pub(super) async fn read(&mut self, indexes: &[u8]) -> Result<usize, PolicyError> {
        let read = |client: Client| {
            try_join_all(indexes.iter().map(|&index| {
                let found = client.get_data(&shard_path::<R>(index));
                async move {
                    match if_present(found.await) {
                        Err(Error::NoAuth) => Ok((index, Err(explain(&Error::NoAuth)))),
                        found => found.map(|found| (index, Ok(found))),
                    }
                }
            }))
        };
        let found = self.store.access().read(read).await.map_err(unread)?;
        // A znode may also be missing because ZooKeeper has lost the table since the round began.
        if found.iter().any(|(_, one)| matches!(one, Ok(None)))
            && self.created_at_ms().await? != self.copy.borrow().created_at_ms
        {
            return Err(PolicyError::Refused("it has lost its data".to_owned()));
        }
        let mut bytes = 0;
        let mut changed = BTreeMap::new();
        for (index, found) in found {
            if let Ok(Some((data, stat))) = &found {
                bytes += data.len();
                if self.znode(index).is_at(Some(stat)) {
                    continue;
                }
            }
            changed.insert(index, found);
        }
        let decode_all = move || Vec::from_iter(changed.into_iter().map(decode::<R>));
        let decoded = in_background(decode_all).await;
        self.record(decoded);
        Ok(bytes)
    }

    /// Records the states of znodes, each with its rows if it is readable.
    pub(super) fn record(&mut self, states: impl IntoIterator<Item = State<R>>) {
        self.copy.send_if_modified(|copy| {
            let before = (copy.generation(), copy.unreadable);
            for (index, znode, shard) in states {
                let known = &mut self.znodes[usize::from(index)];
                if let Znode::Closed(reason) = &znode
                    && !matches!(known, Znode::Closed(_))
                {
                    report::<R>(index, reason);
                }
                *known = znode;
                if let Some(shard) = shard {
                    copy.set_shard(index, shard);
                }
            }
            let is_unreadable =
                |one: &&Znode| matches!(one, Znode::Malformed(_) | Znode::Closed(_));
            copy.unreadable = self.znodes.iter().filter(is_unreadable).count();
            before != (copy.generation(), copy.unreadable)
        });
    }
}

/// A shard's index, the state of its znode, and its rows if they are readable.
pub(super) type State<R> = (u8, Znode, Option<Arc<Shard<R>>>);
/// The data of a znode if it exists, or the reason why this node may not read it.
type Found = Result<Option<(Vec<u8>, Stat)>, String>;

impl Znode {
    /// Returns true if the znode is known to be in this state. Numbers of transactions and versions repeat when
    /// ZooKeeper comes back from an older copy, but not at the same time.
    fn is_at(&self, found: Option<&Stat>) -> bool {
        match (self, found) {
            (Self::Missing, None) => true,
            (Self::Read(known) | Self::Malformed(known), Some(found)) => {
                (known.mzxid, known.mtime) == (found.mzxid, found.mtime)
            }
            _ => false,
        }
    }
}

fn decode<R: Row>((index, found): (u8, Found)) -> State<R> {
    match found {
        Err(reason) => (index, Znode::Closed(reason), None),
        Ok(None) => (index, Znode::Missing, Some(Arc::default())),
        Ok(Some((data, stat))) => match Shard::decode(index, &data) {
            Ok(shard) => (index, Znode::Read(stat), Some(Arc::new(shard))),
            Err(newer @ Unreadable::Newer(_)) => (index, Znode::Closed(newer.to_string()), None),
            Err(malformed) => {
                report::<R>(index, &malformed.to_string());
                (index, Znode::Malformed(stat), None)
            }
        },
    }
}

fn report<R: Row>(index: u8, reason: &str) {
    let path = shard_path::<R>(index);
    tracing::error!(
        path,
        reason,
        "cannot read a znode; its last good rows stay in force"
    );
}
