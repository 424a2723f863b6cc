//! Follows one directory of registrations.
//!
//! Invariant: a [`Listing`] is published only after successful reads. A lost connection publishes nothing.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    net::IpAddr,
    time::Duration,
};

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout_at},
};
use weir_model::requests::{Endpoint, Registry, RegistryFormat, Scheme};
use zookeeper_client::{Client, Error, EventType, PersistentWatcher, WatchedEvent};

use super::{
    curator, dubbo,
    instance::{Instance, Unused},
    names::Names,
};
use crate::zookeeper::{FailureLog, PlainSession, explain, watch_below};

/// Maximum number of znodes that are read in one directory. Further ones are counted.
const MAX_ZNODES: usize = 4_096;
/// Maximum size of a znode's data.
const MAX_ZNODE_BYTES: usize = 64 * 1024;
/// Maximum number of concurrent reads.
const MAX_READS: usize = 16;
/// The pause after a failed read.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Time after which everything is read again, since a changed ACL causes no event.
const LISTING_PERIOD: Duration = Duration::from_secs(300);
/// Time for which the last registration outlives its znode: Curator changes one by deleting and creating it.
const REPLACEMENT_TIME: Duration = Duration::from_secs(1);

/// A directory, and the way to read its znodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Directory {
    path: String,
    format: RegistryFormat,
    scheme: Scheme,
}

/// The znodes of a directory, by name: the server that each names, with its addresses.
#[derive(Debug, Default)]
pub(super) struct Listing {
    pub(super) znodes: BTreeMap<String, Result<(Endpoint, Vec<IpAddr>), Unused>>,
    /// Number of znodes beyond [`MAX_ZNODES`].
    pub(super) unread: usize,
}

impl Directory {
    pub(super) fn of(registry: &Registry) -> Self {
        let mut path = registry.path.clone();
        if registry.format == RegistryFormat::Dubbo && !path.ends_with("/providers") {
            path += "/providers";
        }
        Self {
            path,
            format: registry.format,
            scheme: registry.scheme,
        }
    }

    /// Sends a listing after each change.
    pub(super) async fn follow(
        self,
        session: PlainSession,
        listings: mpsc::Sender<(Self, Listing)>,
    ) -> Infallible {
        let mut follower = DirectoryFollower {
            directory: self,
            znodes: BTreeMap::new(),
            unread: 0,
            names: Names::default(),
            reported: FailureLog::default(),
            listings,
        };
        loop {
            let Err(error) = follower.watch(&session.client().await).await;
            if follower.reported.is_new(error.to_string()) {
                let (path, reason) = (&follower.directory.path, explain(&error));
                tracing::warn!(
                    path,
                    reason,
                    "cannot read a registry; its endpoints stay as they are"
                );
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Reads one znode. Returns `None` if it is missing, or is the directory of another service.
    async fn read(&self, client: &Client, name: &str) -> Result<Option<Instance>, Error> {
        let (data, stat) = match client.get_data(&format!("{}/{name}", self.path)).await {
            Ok(found) => found,
            Err(Error::NoNode) => return Ok(None),
            Err(Error::NoAuth) => return Ok(Some(Err(Unused::NoAccess))),
            Err(Error::BadArguments(_)) => return Ok(Some(Err(Unused::Malformed))),
            Err(error) => return Err(error),
        };
        let instance = match self.format {
            RegistryFormat::Curator if data.len() > MAX_ZNODE_BYTES => Err(Unused::TooLarge),
            RegistryFormat::Curator => curator::read(&data, self.scheme),
            RegistryFormat::Dubbo => dubbo::read(name, self.scheme),
        };
        Ok((instance.is_ok() || stat.num_children == 0).then_some(instance))
    }
}

/// The state of a directory, which outlives sessions.
struct DirectoryFollower {
    directory: Directory,
    znodes: BTreeMap<String, Instance>,
    unread: usize,
    names: Names,
    reported: FailureLog,
    listings: mpsc::Sender<(Directory, Listing)>,
}

impl DirectoryFollower {
    /// Follows the directory until a read fails or the session ends.
    async fn watch(&mut self, client: &Client) -> Result<Infallible, Error> {
        let mut watcher = watch_below(client, &self.directory.path).await?;
        // `None` stands for all znodes.
        let mut changed: Option<BTreeSet<String>> = None;
        let (mut next_listing, mut publish_from) = (Instant::now(), Instant::now());
        loop {
            let had_servers = self.has_servers();
            match changed {
                Some(names) if Instant::now() < next_listing => self.read(client, names).await?,
                _ => {
                    self.list(client).await?;
                    next_listing = Instant::now() + LISTING_PERIOD;
                }
            }
            if had_servers && !self.has_servers() {
                publish_from = Instant::now() + REPLACEMENT_TIME;
            }
            let wake = if self.has_servers() || Instant::now() >= publish_from {
                self.publish().await;
                self.names
                    .next_due()
                    .map_or(next_listing, |due| due.min(next_listing))
            } else {
                publish_from
            };
            changed = self.changes(&mut watcher, wake).await?;
            if changed.is_none() {
                watcher = watch_below(client, &self.directory.path).await?;
            }
        }
    }

    fn has_servers(&self) -> bool {
        self.znodes.values().any(Result::is_ok)
    }

    /// Waits for events until `wake`. Returns the names of the changed znodes; `None` if any may have changed.
    async fn changes(
        &self,
        watcher: &mut PersistentWatcher,
        wake: Instant,
    ) -> Result<Option<BTreeSet<String>>, Error> {
        let mut names = BTreeSet::new();
        let mut is_complete = true;
        let mut next = timeout_at(wake, watcher.changed()).await.ok();
        while let Some(WatchedEvent {
            event_type,
            session_state,
            path,
            ..
        }) = next
        {
            if session_state.is_terminated() {
                return Err(Error::SessionExpired);
            }
            // Events are lost while there is no connection. The listing waits for the next one.
            is_complete &= event_type != EventType::Session;
            let below = path.strip_prefix(&self.directory.path).unwrap_or_default();
            names.extend(below.split('/').nth(1).map(str::to_owned));
            next = watcher.changed().now_or_never();
        }
        let has_room = self.unread == 0 && self.znodes.len() + names.len() <= MAX_ZNODES;
        Ok((names.is_empty() || has_room)
            .then_some(names)
            .filter(|_| is_complete))
    }

    /// Reads all znodes.
    async fn list(&mut self, client: &Client) -> Result<(), Error> {
        let path = &self.directory.path;
        // The server of a new session may lag behind that of the last one.
        client.sync(path).await?;
        let mut names = match client.list_children(path).await {
            Err(Error::NoNode) => Vec::new(),
            listed => listed?,
        };
        self.unread = names.len().saturating_sub(MAX_ZNODES);
        // New znodes do not displace known ones.
        names.sort_by_key(|name| !self.znodes.contains_key(name));
        let names: BTreeSet<String> = names.into_iter().take(MAX_ZNODES).collect();
        self.read(client, names.clone()).await?;
        self.znodes.retain(|name, _| names.contains(name));
        self.reported.clear();
        Ok(())
    }

    /// Reads some znodes again. Nothing changes unless all reads succeed.
    async fn read(&mut self, client: &Client, names: BTreeSet<String>) -> Result<(), Error> {
        let directory = &self.directory;
        let reads = stream::iter(names).map(|name| async move {
            let instance = directory.read(client, &name).await?;
            Ok::<_, Error>((name, instance))
        });
        let found: Vec<_> = reads.buffer_unordered(MAX_READS).try_collect().await?;
        for (name, instance) in found {
            match instance {
                Some(instance) => self.znodes.insert(name, instance),
                None => self.znodes.remove(&name),
            };
        }
        Ok(())
    }

    async fn publish(&mut self) {
        let servers = self.znodes.values().flatten();
        let hosts = servers.map(|server| server.host.as_str()).collect();
        self.names.refresh(hosts).await;
        let znodes = self.znodes.iter().map(|(name, instance)| {
            let resolved = |server: Endpoint| {
                let addresses = self.names.addresses(&server.host);
                (server, addresses)
            };
            (name.clone(), instance.clone().map(resolved))
        });
        let listing = Listing {
            znodes: znodes.collect(),
            unread: self.unread,
        };
        // The reader ends this task when it ends.
        let _ = self.listings.send((self.directory.clone(), listing)).await;
    }
}
