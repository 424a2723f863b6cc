//! The queue of a lock.
//!
//! Each contender creates an ephemeral sequential znode under a unique name, so that it can find
//! the znode again if the answer to the creation is lost. It watches only its predecessor. A
//! dropped contender deletes its znode in the background.

use tokio::{
    runtime::Handle,
    time::{Instant, sleep, timeout_at},
};
use uuid::Uuid;
use zookeeper_client::{Acls, Client, CreateMode, Error};

use super::{link::RETRY_PAUSE, outcome::is_definite_no, path};

/// The names of znodes in a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recipe {
    /// Weir's own locks.
    Internal,
    /// The locks of Curator, which other recipes respect.
    Curator,
    /// The leases of Curator's semaphore.
    Lease,
}

impl Recipe {
    fn prefix(self, owner: Uuid) -> String {
        match self {
            Self::Internal => path::queue_entry_prefix(owner),
            Self::Curator => format!("_c_{owner}-lock-"),
            Self::Lease => format!("_c_{owner}-lease-"),
        }
    }

    /// Returns the contenders by sequence number. Other children are left out.
    pub(crate) fn in_order(self, children: Vec<String>) -> Vec<String> {
        match self {
            Self::Internal => path::in_order(children),
            Self::Curator => path::in_order_after(children, &["-lock-", "__lock__"]),
            Self::Lease => path::in_order_after(children, &["-lease-"]),
        }
    }
}

/// A position in the queue, or the attempt to get one. Leaves the queue when it is dropped.
#[derive(Debug)]
pub(crate) struct Contender {
    entry: Option<QueueEntry>,
}

impl Contender {
    /// Prepares a position in the queue of a directory.
    pub(crate) fn new(client: Client, directory: String, recipe: Recipe) -> Self {
        let entry = QueueEntry {
            client,
            directory,
            recipe,
            owner: recipe.prefix(Uuid::new_v4()),
        };
        Self { entry: Some(entry) }
    }

    /// Continues the position of the znode `name`, which belongs to this session already.
    pub(crate) fn adopt(client: Client, directory: String, recipe: Recipe, name: &str) -> Self {
        let entry = QueueEntry {
            client,
            directory,
            recipe,
            owner: name.to_owned(),
        };
        Self { entry: Some(entry) }
    }

    /// Waits until the position is the first. Returns the path of its znode, and the fencing number.
    pub(crate) async fn take(
        &self,
        acls: &Acls<'static>,
        data: &[u8],
    ) -> Result<(String, u64), Error> {
        let (path, fencing) = self.enter(acls, data).await?;
        self.wait_until_first(&path, None).await?;
        Ok((path, fencing))
    }

    /// Creates the znode. Returns its path, and the fencing number.
    pub(crate) async fn enter(
        &self,
        acls: &Acls<'static>,
        data: &[u8],
    ) -> Result<(String, u64), Error> {
        self.entry()?.enter(acls, data).await
    }

    /// Waits until the znode at `path` is the first. Returns false if it has a predecessor at `deadline`.
    pub(crate) async fn wait_until_first(
        &self,
        path: &str,
        deadline: Option<Instant>,
    ) -> Result<bool, Error> {
        let entry = self.entry()?;
        while let Some(predecessor) = retried(|| entry.predecessor(path)).await? {
            match before(deadline, entry.until_gone(&predecessor)).await {
                Some(waited) => waited?,
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    fn entry(&self) -> Result<&QueueEntry, Error> {
        self.entry.as_ref().ok_or(Error::ClientClosed)
    }

    /// Leaves the queue, and waits for the result. If this future is cancelled, it continues in the
    /// background.
    pub(crate) async fn withdraw(mut self) {
        if let Some(entry) = &self.entry {
            entry.withdraw().await;
        }
        self.entry = None;
    }
}

impl Drop for Contender {
    fn drop(&mut self) {
        // Without a runtime the client ends too, and the session with it.
        if let (Some(entry), Ok(runtime)) = (self.entry.take(), Handle::try_current()) {
            runtime.spawn(async move { entry.withdraw().await });
        }
    }
}

/// A position in the queue. It exists before its znode does.
#[derive(Clone, Debug)]
struct QueueEntry {
    client: Client,
    directory: String,
    recipe: Recipe,
    /// Unique start of its znode's name.
    owner: String,
}

impl QueueEntry {
    /// Waits until the predecessor or the session changes.
    async fn until_gone(&self, predecessor: &str) -> Result<(), Error> {
        match self.client.check_and_watch_stat(predecessor).await {
            Ok((Some(_), watcher)) => {
                watcher.changed().await;
                Ok(())
            }
            Ok((None, _)) => Ok(()),
            Err(error) => pause(error).await,
        }
    }

    async fn enter(&self, acls: &Acls<'static>, data: &[u8]) -> Result<(String, u64), Error> {
        let prefix = format!("{}/{}", self.directory, self.owner);
        let options = CreateMode::EphemeralSequential.with_acls(*acls);
        loop {
            match self.client.create(&prefix, data, &options).await {
                Ok((stat, sequence)) => return Ok((format!("{prefix}{sequence}"), fencing(&stat))),
                Err(error) => pause(error).await?,
            }
            // The answer was lost, but the znode may exist.
            if let Some(found) = retried(|| self.find()).await? {
                return Ok(found);
            }
        }
    }

    async fn find(&self) -> Result<Option<(String, u64)>, Error> {
        for path in self.own().await? {
            if let Some(stat) = self.client.check_stat(&path).await? {
                return Ok(Some((path, fencing(&stat))));
            }
        }
        Ok(None)
    }

    async fn own(&self) -> Result<Vec<String>, Error> {
        self.client.sync(&self.directory).await?;
        let names = self
            .recipe
            .in_order(self.client.list_children(&self.directory).await?);
        let own = names
            .into_iter()
            .filter(|name| name.starts_with(&self.owner));
        Ok(own
            .map(|name| format!("{}/{name}", self.directory))
            .collect())
    }

    /// Returns the predecessor; `None` if this is the first.
    async fn predecessor(&self, own: &str) -> Result<Option<String>, Error> {
        let queue = self
            .recipe
            .in_order(self.client.list_children(&self.directory).await?);
        let index = queue.iter().position(|name| own.ends_with(name.as_str()));
        let index = index.ok_or(Error::NoNode)?;
        Ok(index
            .checked_sub(1)
            .map(|before| format!("{}/{}", self.directory, queue[before])))
    }

    /// Deletes the znode. The session sends this after the creation, so it also covers a creation
    /// in flight. The znode disappears at the latest when the session ends.
    async fn withdraw(&self) {
        if let Err(error) = retried(|| self.delete()).await {
            let owner = &self.owner;
            tracing::debug!(%error, owner, "could not release a lock; it ends with its session");
        }
    }

    async fn delete(&self) -> Result<(), Error> {
        for path in self.own().await? {
            match self.client.delete(&path, None).await {
                Ok(()) | Err(Error::NoNode) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Awaits `work`. Returns `None` if the deadline comes first, or has passed.
pub(crate) async fn before<T>(
    deadline: Option<Instant>,
    work: impl Future<Output = T>,
) -> Option<T> {
    match deadline {
        Some(deadline) if deadline <= Instant::now() => None,
        Some(deadline) => timeout_at(deadline, work).await.ok(),
        None => Some(work.await),
    }
}

/// Repeats an idempotent request until a server answers it, or the session ends.
pub(crate) async fn retried<T, F>(mut request: impl FnMut() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    loop {
        match request().await {
            Ok(answer) => return Ok(answer),
            Err(error) => pause(error).await?,
        }
    }
}

/// Waits before a retry. Returns the error if it is a definite refusal or the session has ended.
async fn pause(error: Error) -> Result<(), Error> {
    let is_over = matches!(
        error,
        Error::SessionExpired | Error::ClientClosed | Error::AuthFailed
    );
    if is_over || is_definite_no(&error) {
        return Err(error);
    }
    sleep(RETRY_PAUSE).await;
    Ok(())
}

/// Returns the fencing number of a znode: the transaction that created it.
pub(crate) fn fencing(stat: &zookeeper_client::Stat) -> u64 {
    transaction_number(stat.czxid)
}

/// Converts a transaction id of a znode.
pub(crate) fn transaction_number(zxid: i64) -> u64 {
    u64::try_from(zxid).expect("a znode outside a multi has a transaction id")
}
