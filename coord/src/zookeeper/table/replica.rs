//! This host's copy of a table, and the reads that keep it equal to ZooKeeper's. They store lost states again.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::try_join_all;
use tokio::sync::watch;
use weir_system::in_background;
use zookeeper_client::{Client, Error, Stat};

use super::{
    history::History,
    rows::{Row, SHARDS, Shard, Unreadable, shard_path},
    snapshot::Snapshot,
};
use crate::zookeeper::{
    leader_term::ANY_VERSION,
    outcome::explain,
    path,
    policy::{PolicyError, RECORD_BYTES_MAX, fleet_missing, unread},
    store::{Store, contended, if_present},
};

/// The data of the directory once a node has stored lost rows again. Each such write renews it.
pub(in crate::zookeeper) const RECOVERED: &[u8] = br#"{"is_recovered":true}"#;
/// Maximum number of znodes that are read or written at once.
pub(super) const SHARDS_PER_ROUND: usize = 16;
/// Maximum number of reads of a znode that lacks this host's state, after which the round fails.
const MAX_RECOVERIES: usize = 16;

/// The state of a znode when it was last read or written.
#[derive(Clone, Debug)]
pub(super) enum Znode {
    /// It is not known.
    Unread,
    Missing,
    /// The copy has its rows.
    Read(Stat, History),
    /// The next change replaces it with the last good rows.
    Malformed(Stat),
    /// This node can neither read nor replace it, for this reason.
    Closed(String),
}

/// The copy, with the znodes from which it was made.
#[derive(Debug)]
pub(super) struct Replica<R> {
    pub(super) store: Store,
    copy: watch::Sender<Snapshot<R>>,
    znodes: Vec<Znode>,
}

impl<R: Row> Replica<R> {
    pub(super) fn new(store: Store, copy: watch::Sender<Snapshot<R>>) -> Self {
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

    /// Returns the history that the next write of a znode continues.
    pub(super) fn history(&self, index: u8) -> History {
        match self.znode(index) {
            Znode::Read(_, history) => history.clone(),
            _ => History::new(Vec::new(), self.time_ms(index)),
        }
    }

    fn time_ms(&self, index: u8) -> i64 {
        self.copy.borrow().times_ms[usize::from(index)]
    }

    /// Returns the number of writes to the znodes that were read.
    pub(super) fn writes(&self) -> u64 {
        let writes = self.znodes.iter().map(|znode| match znode {
            Znode::Read(stat, _) | Znode::Malformed(stat) => {
                u64::from(stat.version.cast_unsigned()) + 1
            }
            Znode::Unread | Znode::Missing | Znode::Closed(_) => 0,
        });
        writes.sum()
    }

    /// Begins a round, whose reads include all earlier writes. If ZooKeeper has lost the table, it creates the
    /// directory again. Returns false if there is no table.
    pub(super) async fn open(&mut self) -> Result<bool, PolicyError> {
        let mut found = self.created_at_ms().await?;
        if found.is_none() && (0..=u8::MAX).any(|index| self.time_ms(index) > 0) {
            found = Some(self.create(RECOVERED).await?);
        }
        self.copy
            .send_if_modified(|copy| std::mem::replace(&mut copy.created_at_ms, found) != found);
        Ok(found.is_some())
    }

    /// Creates the directory unless it exists, and returns the time of its creation.
    pub(super) async fn create(&self, data: &[u8]) -> Result<i64, PolicyError> {
        let options = self.store.persistent();
        let proofs = [(R::DIRECTORY, Some(data))];
        let created = self.store.write_proven(&proofs, |writer| {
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

    /// Reads znodes into the copy, after [`Self::open`]. One that lacks the copy's state gets it first. Returns the
    /// number of bytes that it has received.
    pub(super) async fn read(&mut self, indexes: &[u8]) -> Result<usize, PolicyError> {
        let mut indexes = indexes.to_vec();
        let mut bytes = 0;
        for _ in 0..MAX_RECOVERIES {
            let (states, received) = self.fetch(&indexes).await?;
            bytes += received;
            let (behind, current): (Vec<_>, Vec<_>) =
                states.into_iter().partition(|state| self.is_behind(state));
            self.record(current);
            if behind.is_empty() {
                return Ok(bytes);
            }
            indexes = behind.iter().map(|(index, ..)| *index).collect();
            self.store_again(behind).await?;
        }
        Err(contended())
    }

    /// Returns true if a znode lacks the state of the copy.
    fn is_behind(&self, (index, found, _): &State<R>) -> bool {
        let time_ms = self.time_ms(*index);
        match (self.znode(*index), found) {
            // A write without a history has no time of its own, and ZooKeeper's clock may have gone back.
            (Znode::Read(known, _), Znode::Read(stat, history))
                if history.is_empty()
                    && stat.ctime == known.ctime
                    && stat.version > known.version =>
            {
                false
            }
            (_, Znode::Read(_, history)) => history.lacks(time_ms),
            (_, Znode::Missing) => time_ms > 0,
            _ => false,
        }
    }

    /// Stores the copy's state in znodes that lack it, unless another write comes first. Their later changes stay.
    /// A state without rows is stored too, or a host that returns later would bring removed ones back.
    async fn store_again(&mut self, behind: Vec<State<R>>) -> Result<(), PolicyError> {
        let copy = self.copy.borrow().clone();
        let merge = move |(index, znode, stored): State<R>| {
            let (version, history) = match znode {
                Znode::Read(stat, history) => (Some(stat.version), history),
                _ => Default::default(),
            };
            let time_ms = copy.times_ms[usize::from(index)];
            let lost = &copy.shards()[usize::from(index)];
            let stored = stored.unwrap_or_default();
            let rows = history.merge(&stored, lost, time_ms);
            // A copy that 0.8.0 has saved has no time, so it can seem lost although the znode has all its rows.
            let is_loss = version.is_none() || rows != *stored;
            let data = rows.encode_with(history.followed_by(Vec::new(), time_ms));
            (shard_path::<R>(index), data, version, is_loss)
        };
        let merged = in_background(move || Vec::from_iter(behind.into_iter().map(merge))).await;
        self.open().await?;
        let store = &self.store;
        if let znodes @ 1.. = merged.iter().filter(|(.., is_loss)| *is_loss).count() {
            tracing::warn!(
                path = R::DIRECTORY,
                znodes,
                "ZooKeeper lost changes of a table; storing them again"
            );
            store
                .put(R::DIRECTORY, RECOVERED, Some(ANY_VERSION))
                .await?;
        }
        let writes = merged
            .into_iter()
            .map(|(path, data, version, _)| async move {
                match data.len() {
                    ..=RECORD_BYTES_MAX => store.put(&path, &data, version).await,
                    bytes => Err(PolicyError::TooLarge { bytes }),
                }
            });
        try_join_all(writes).await.map(drop)
    }

    /// Returns the states of those znodes that have changed, and the number of bytes that it has received.
    async fn fetch(&self, indexes: &[u8]) -> Result<(Vec<State<R>>, usize), PolicyError> {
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
        Ok((in_background(decode_all).await, bytes))
    }

    /// Records the states of znodes, each with its rows if it is readable.
    pub(super) fn record(&mut self, states: impl IntoIterator<Item = State<R>>) {
        self.copy.send_if_modified(|copy| {
            let before = (copy.generation(), copy.unreadable);
            let mut has_new_time = false;
            for (index, znode, shard) in states {
                let known = &mut self.znodes[usize::from(index)];
                if let Znode::Closed(reason) = &znode
                    && !matches!(known, Znode::Closed(_))
                {
                    report::<R>(index, reason);
                }
                if let Znode::Read(_, history) = &znode {
                    let time_ms = &mut copy.times_ms[usize::from(index)];
                    has_new_time |= std::mem::replace(time_ms, history.time_ms()) != *time_ms;
                }
                *known = znode;
                if let Some(shard) = shard {
                    copy.set_shard(index, shard);
                }
            }
            let is_unreadable =
                |one: &&Znode| matches!(one, Znode::Malformed(_) | Znode::Closed(_));
            copy.unreadable = self.znodes.iter().filter(is_unreadable).count();
            has_new_time || before != (copy.generation(), copy.unreadable)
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
            (Self::Read(known, _) | Self::Malformed(known), Some(found)) => {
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
        Ok(Some((data, stat))) => match Shard::decode_at(index, &data, stat.mtime) {
            Ok((shard, history)) => (index, Znode::Read(stat, history), Some(Arc::new(shard))),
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
