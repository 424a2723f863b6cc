//! Reads the znodes that belong in a backup.

use futures::future::try_join_all;
use weir_model::PolicyVersion;
use weir_proto::{
    admin::v1::Znode,
    backup::{BackupError, MAX_BACKUP_BYTES, MAX_ZNODES, WORLD_RECORD, groups},
};
use weir_system::in_background;
use zookeeper_client::{Client, Error, MultiReadResult, Stat};

use super::contents::{Contents, Parser, WithoutArms};
use crate::zookeeper::{
    lock_znodes::HOLDER_ZNODES,
    path,
    policy::{self, HISTORY_MAX, PolicyError, unread},
    store::{KeySet, Store, if_present},
};

/// The znodes that describe running hosts. An old copy of them would mislead the fleet. Ephemeral znodes and the
/// holders of users' locks are left out too.
const LEFT_OUT: [&str; 7] = [
    path::ELECTION,
    path::ENVELOPE,
    path::LIVE,
    path::LOCKS,
    path::NOTES,
    path::ROSTER,
    path::TERM,
];
/// The state of a region, whose places may have moved since. The node puts only its record into a backup.
const OF_WORLD: [&str; 2] = [path::WORLD, WORLD_RECORD];
/// The entry of a backup with a fence above all that were given out. ZooKeeper has no such znode.
pub(super) const HIGHEST_FENCE: &str = "/highest-fence";
/// Number of requests without data that are under way at once. A server takes 1,000 from all its clients.
const REQUESTS_PER_ROUND_TRIP: usize = 512;
/// Number of API keys that are turned into znodes at once.
const KEYS_PER_GROUP: usize = 2_048;
/// Number of attempts while documents change during the read.
const MAX_ATTEMPTS: usize = 3;

/// Returns true if a path has no place in a backup.
pub(super) fn is_left_out(path: &str) -> bool {
    let top = path.split('/').nth(1).unwrap_or_default();
    LEFT_OUT.iter().chain(&OF_WORLD).any(|one| one[1..] == *top) || HOLDER_ZNODES.contains(&top)
}

/// One attempt to read a fleet.
struct Reading {
    /// The first problem replaces the parser.
    parser: Result<Parser, String>,
    /// The znodes so far, unless only their [`Contents`] are wanted.
    znodes: Option<Vec<Znode>>,
}

impl Reading {
    /// Adds znodes on another thread, since a large fleet would delay the daemon's tick.
    async fn add(mut self, group: Vec<Znode>) -> Self {
        in_background(move || {
            self.parser = self.parser.and_then(|mut parser| {
                group.iter().try_for_each(|znode| parser.add(znode))?;
                Ok(parser)
            });
            if let Some(znodes) = &mut self.znodes {
                znodes.extend(group);
            }
            self
        })
        .await
    }
}

/// The backups of a fleet, and their restore.
#[derive(Clone, Copy, Debug)]
pub struct Backups<'s> {
    pub(in crate::zookeeper) store: &'s Store,
}

impl Store {
    /// Returns the access to the backups of a fleet, and their restore.
    #[must_use]
    pub const fn backups(&self) -> Backups<'_> {
        Backups { store: self }
    }
}

impl Backups<'_> {
    /// Returns the znodes of a backup, each after its parent. It waits until ZooKeeper has the requests document,
    /// the keys and the experiments that this host has.
    ///
    /// # Errors
    ///
    /// If they cannot be read, or could not be restored.
    pub async fn back_up(self, known: &KeySet) -> Result<Vec<Znode>, PolicyError> {
        let (znodes, _) = self.read_fleet(known, |text| text, true).await?;
        Ok(znodes)
    }

    /// Returns the contents of the same znodes, with which a restore compares its backup.
    ///
    /// # Errors
    ///
    /// Like [`Self::back_up`].
    pub async fn contents(
        self,
        known: &KeySet,
        without_arms: WithoutArms,
    ) -> Result<Contents, PolicyError> {
        let (_, contents) = self.read_fleet(known, without_arms, false).await?;
        Ok(contents)
    }

    async fn read_fleet(
        self,
        known: &KeySet,
        without_arms: WithoutArms,
        keeps_znodes: bool,
    ) -> Result<(Vec<Znode>, Contents), PolicyError> {
        tokio::try_join!(
            self.store.requests().record(),
            self.store.keys().directory(),
            self.store.experiments().latest()
        )?;
        let mut attempts = 1;
        loop {
            let reading = Reading {
                parser: Ok(Parser::of_fleet(without_arms)),
                znodes: keeps_znodes.then(Vec::new),
            };
            let reading = self.read_tree(reading).await?;
            let fence = Znode {
                path: HIGHEST_FENCE.to_owned(),
                data: self.store.next_fence(0).await?.to_string().into_bytes(),
                ..Znode::default()
            };
            let mut reading = reading.add(vec![fence]).await;
            let keys = self.store.keys().latest(known).await?;
            for keys in Vec::from_iter(keys.all()).chunks(KEYS_PER_GROUP) {
                let group = Vec::from_iter(keys.iter().map(|key| Znode {
                    path: format!("{}/{}", path::API_KEYS, key.id()),
                    // The buffer of the encoder has up to twice the size.
                    data: policy::json(key).as_slice().into(),
                    ..Znode::default()
                }));
                reading = reading.add(group).await;
            }
            match reading.parser.and_then(Parser::finish) {
                Ok(contents) => return Ok((reading.znodes.unwrap_or_default(), contents)),
                Err(reason) if attempts == MAX_ATTEMPTS => {
                    return Err(PolicyError::Refused(reason));
                }
                Err(_) => attempts += 1,
            }
        }
    }

    /// Reads the tree level by level, without the API keys. The znodes of a level are in the order of their creation,
    /// by which the oldest keys of `weir lock --once` are found.
    async fn read_tree(self, mut reading: Reading) -> Result<Reading, PolicyError> {
        let mut count = 0;
        let mut bytes = 0;
        let mut parents = vec!["/".to_owned()];
        while !parents.is_empty() {
            let mut paths = self.children_of(&parents).await?;
            paths.retain(|path| !is_left_out(path) && path != HIGHEST_FENCE);
            self.drop_old_policies(&mut paths).await?;
            let mut level = self.persistent_among(&paths).await?;
            level.sort_by_key(|(_, stat)| stat.czxid);
            bytes += level.iter().map(size).sum::<usize>();
            count += level.len();
            if bytes > MAX_BACKUP_BYTES || count > MAX_ZNODES {
                return Err(PolicyError::Refused(BackupError::TooLarge.to_string()));
            }
            let with_children = level
                .iter()
                .filter(|(path, stat)| stat.num_children > 0 && path != path::API_KEYS);
            parents = with_children.map(|(path, _)| path.clone()).collect();
            for group in groups(level, size) {
                let read = |client| read_group(client, &group);
                let znodes = self.store.access().read(read).await.map_err(unread)?;
                reading = reading.add(znodes).await;
            }
        }
        Ok(reading)
    }

    /// Returns the paths of the children of these znodes.
    async fn children_of(self, parents: &[String]) -> Result<Vec<String>, PolicyError> {
        let list = |client: Client, parent: String| async move {
            let names = if_present(client.list_children(&parent).await)?.unwrap_or_default();
            let parent = parent.trim_end_matches('/');
            Ok(Vec::from_iter(
                names.iter().map(|name| format!("{parent}/{name}")),
            ))
        };
        Ok(self.read_each(parents, list).await?.concat())
    }

    async fn persistent_among(self, paths: &[String]) -> Result<Vec<(String, Stat)>, PolicyError> {
        let check = |client: Client, path: String| async move {
            let stat = client.check_stat(&path).await?;
            Ok(stat
                .filter(|stat| stat.ephemeral_owner == 0)
                .map(|stat| (path, stat)))
        };
        Ok(self
            .read_each(paths, check)
            .await?
            .into_iter()
            .flatten()
            .collect())
    }

    /// Makes a request for each path. Each round trip has a time limit of its own.
    async fn read_each<T, F>(
        self,
        paths: &[String],
        request: impl Fn(Client, String) -> F,
    ) -> Result<Vec<T>, PolicyError>
    where
        T: Send,
        F: Future<Output = Result<T, Error>> + Send,
    {
        let mut results = Vec::with_capacity(paths.len());
        for paths in paths.chunks(REQUESTS_PER_ROUND_TRIP) {
            let read = |client: Client| {
                let requests = paths
                    .iter()
                    .map(|path| request(client.clone(), path.clone()));
                try_join_all(requests.collect::<Vec<F>>())
            };
            results.extend(self.store.access().read(read).await.map_err(unread)?);
        }
        Ok(results)
    }

    /// Removes the versions of the limits that are neither in the history nor needed for a rollback. ZooKeeper
    /// keeps all of them.
    async fn drop_old_policies(self, paths: &mut Vec<String>) -> Result<(), PolicyError> {
        let version_of = |path: &String| {
            path::document_version(path.strip_prefix(path::POLICY)?.strip_prefix('/')?)
        };
        let mut versions: Vec<PolicyVersion> = paths.iter().filter_map(version_of).collect();
        versions.sort();
        let Some(oldest) = versions.iter().nth_back(HISTORY_MAX - 1).copied() else {
            return Ok(());
        };
        let (active, _) = policy::current(&mut self.store.access()).await?;
        let is_needed =
            |version| version >= oldest || [active.version, active.before].contains(&version);
        paths.retain(|path| version_of(path).is_none_or(is_needed));
        Ok(())
    }
}

fn size((path, stat): &(String, Stat)) -> usize {
    path.len() + usize::try_from(stat.data_length).unwrap_or_default()
}

/// Reads znodes in one request. Those that were deleted meanwhile are left out.
async fn read_group(client: Client, group: &[(String, Stat)]) -> Result<Vec<Znode>, Error> {
    let mut reader = client.new_multi_reader();
    for (path, _) in group {
        reader.add_get_data(path)?;
    }
    let mut znodes = Vec::new();
    for ((path, _), result) in group.iter().zip(reader.commit().await?) {
        match result {
            MultiReadResult::Data { data, stat } => znodes.push(Znode {
                path: path.clone(),
                data,
                created_at_ms: stat.ctime,
                changed_at_ms: stat.mtime,
            }),
            MultiReadResult::Error { err } if err != Error::NoNode => return Err(err),
            _ => {}
        }
    }
    Ok(znodes)
}
