//! The end of kept slots whose time is over, or whose host was removed.
//!
//! Every node counts down on its own clock, since wall clocks decide nothing. The first node that has counted a
//! tenth of the time stores the rest, for nodes that start later.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    time::Duration,
};

use tokio::{sync::watch, time::sleep};
use uuid::Uuid;
use weir_model::{Nanos, NodeId};
use zookeeper_client::{Client, Error};

use super::{
    failure::KEPT_MAX,
    kept::{Countdown, KeptRecord},
    lock::commit,
    name::{kept_directory, kept_record},
};
use crate::zookeeper::{ZooKeeperHandle, live_path, member_path, read_all};

/// The pause between two checks while hosts keep slots, and after an error.
const PERIOD: Duration = Duration::from_secs(2);
/// Number of times that the rest of a countdown is stored.
const STEPS: u64 = 10;

/// Frees kept slots until the node's ZooKeeper shell ends. `clock` also counts the time in which the host
/// sleeps. The task costs nothing but one watch while no slot is kept. It sends the hosts that keep slots to
/// `keepers`, and `None` if it cannot read them.
pub fn expire_kept_locks(
    zookeeper: &ZooKeeperHandle,
    clock: fn() -> Nanos,
    keepers: watch::Sender<Option<BTreeSet<NodeId>>>,
) -> impl Future<Output = ()> + use<> {
    let mut session = zookeeper.session();
    async move {
        let mut ends = BTreeMap::new();
        while let Some(client) = session.client().await {
            let fleet = client.path().to_owned();
            let Ok(client) = client.chroot("/") else {
                unreachable!("the root is a path");
            };
            let expiry = Expiry {
                client,
                fleet,
                clock,
                keepers: keepers.clone(),
            };
            tokio::select! {
                () = session.changed() => {}
                never = expiry.run(&mut ends) => match never {},
            }
        }
    }
}

/// The end of each countdown on this node's clock, by the `id` of its record.
type Ends = BTreeMap<Uuid, Nanos>;

struct Expiry {
    client: Client,
    /// The fleet's root.
    fleet: String,
    clock: fn() -> Nanos,
    keepers: watch::Sender<Option<BTreeSet<NodeId>>>,
}

impl Expiry {
    async fn run(&self, ends: &mut Ends) -> Infallible {
        loop {
            if let Err(error) = self.check_all(ends).await {
                self.keepers.send_replace(None);
                tracing::debug!(%error, "could not read the kept locks; will retry");
            }
            sleep(PERIOD).await;
        }
    }

    /// Waits until there are records, and checks each.
    async fn check_all(&self, ends: &mut Ends) -> Result<(), Error> {
        let directory = kept_directory(&self.fleet);
        let names = loop {
            let watcher = match self.client.list_and_watch_children(&directory).await {
                Ok((names, watcher)) if names.is_empty() => watcher,
                Ok((names, _)) => break names,
                Err(Error::NoNode) => match self.client.check_and_watch_stat(&directory).await? {
                    (None, watcher) => watcher,
                    (Some(_), _) => continue,
                },
                Err(error) => return Err(error),
            };
            self.keepers.send_replace(Some(BTreeSet::new()));
            watcher.changed().await;
        };
        // Concurrent requests may have exceeded the bound a little.
        let paths = names.iter().take(2 * KEPT_MAX);
        let paths: Vec<String> = paths.map(|name| format!("{directory}/{name}")).collect();
        let found = read_all(&self.client, &paths).await?;
        let records: Vec<(KeptRecord, i32)> = found
            .iter()
            .filter_map(|(data, stat)| Some((serde_json::from_slice(data).ok()?, stat.version)))
            .collect();
        ends.retain(|id, _| records.iter().any(|(record, _)| record.id == *id));
        let mut keepers = BTreeSet::new();
        for (record, _) in &records {
            // The record of a drained host outlives its slot.
            if !record.has_drained || self.client.check_stat(&record.place).await?.is_some() {
                keepers.insert(record.keeper);
            }
        }
        self.keepers.send_replace(Some(keepers));
        for (record, version) in records {
            let lock = record.lock.clone();
            // Usually another node was faster.
            if let Err(error) = self.check(record, version, ends).await {
                tracing::debug!(%error, lock, "could not update a kept lock");
            }
        }
        Ok(())
    }

    async fn check(&self, record: KeptRecord, version: i32, ends: &mut Ends) -> Result<(), Error> {
        if record.is_member && self.is_removed(&record).await? {
            return self
                .free(&record, version, None, "its host was removed")
                .await;
        }
        let Some(stored) = record.countdown else {
            return Ok(());
        };
        let now = (self.clock)();
        let end = ends.entry(record.id).or_insert(Nanos::NEVER);
        *end = (*end).min(now + stored.left());
        let left = *end - now;
        if left.is_zero() {
            let rest = record.has_drained.then(|| KeptRecord {
                countdown: None,
                ..record.clone()
            });
            return self.free(&record, version, rest, "its time is over").await;
        }
        let left_ms = u64::try_from(left.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        if stored.left_ms.saturating_sub(left_ms) > stored.at_most_ms / STEPS {
            let path = self.path(&record);
            let countdown = Some(Countdown { left_ms, ..stored });
            let data = KeptRecord {
                countdown,
                ..record
            };
            let written = self.client.set_data(&path, &data.json(), Some(version));
            written.await?;
        }
        Ok(())
    }

    /// Returns true if the keeper has left the roster, and its daemon does not run.
    async fn is_removed(&self, record: &KeptRecord) -> Result<bool, Error> {
        for path in [member_path(record.keeper), live_path(record.keeper)] {
            let path = format!("{}{path}", self.fleet);
            if self.client.check_stat(&path).await?.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Deletes the place, unless its record has changed. `rest` replaces the record.
    async fn free(
        &self,
        record: &KeptRecord,
        version: i32,
        rest: Option<KeptRecord>,
        reason: &str,
    ) -> Result<(), Error> {
        let path = self.path(record);
        let mut writer = self.client.new_multi_writer();
        match rest {
            Some(rest) => writer.add_set_data(&path, &rest.json(), Some(version))?,
            None => writer.add_delete(&path, Some(version))?,
        }
        let is_held = self.client.check_stat(&record.place).await?.is_some();
        if is_held {
            writer.add_delete(&record.place, None)?;
        }
        commit(writer).await?;
        if is_held {
            let (lock, node) = (&record.lock, record.keeper);
            tracing::warn!(lock, %node, reason, "took back a kept lock");
        }
        Ok(())
    }

    fn path(&self, record: &KeptRecord) -> String {
        kept_record(&self.fleet, &record.lock, record.keeper)
    }
}
