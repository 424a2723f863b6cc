//! Deletions that keep the number of znodes bounded.

use std::{collections::BTreeSet, time::Duration};

use futures::future::try_join_all;
use tokio::time::sleep;
use zookeeper_client::{Client, Error, MultiWriter};

use super::{
    ZooKeeperHandle,
    lock_znodes::DONE_JOBS,
    notes::{Note, Notes},
    path,
    store::if_present,
};

/// The pause between two sweeps.
const PERIOD: Duration = Duration::from_secs(20);
/// Maximum number of requests at once, and of deletions in a transaction.
const BATCH: usize = 256;

/// Deletes a znode with all below it. `guard` adds a condition to each transaction.
pub(super) async fn delete_tree(
    client: &Client,
    root: &str,
    guard: &(impl Fn(&mut MultiWriter<'_>) -> Result<(), Error> + Sync),
) -> Result<(), Error> {
    let (mut all, mut level) = (Vec::new(), vec![root.to_owned()]);
    while !level.is_empty() {
        let mut next = Vec::new();
        for parents in level.chunks(BATCH) {
            let listings = try_join_all(
                parents
                    .iter()
                    .map(|parent| async move { if_present(client.list_children(parent).await) }),
            );
            for (parent, names) in parents.iter().zip(listings.await?) {
                all.extend(names.is_some().then(|| parent.clone()));
                next.extend(
                    names
                        .into_iter()
                        .flatten()
                        .map(|name| format!("{parent}/{name}")),
                );
            }
        }
        level = next;
    }
    all.reverse();
    for paths in all.chunks(BATCH) {
        let mut writer = client.new_multi_writer();
        guard(&mut writer)?;
        paths
            .iter()
            .try_for_each(|path| writer.add_delete(path, None))?;
        writer.commit().await?;
    }
    Ok(())
}

impl ZooKeeperHandle {
    /// Deletes, while this node leads, the notes of removed members, and the keys of `weir lock --once` for all but the
    /// `max_names` locks that recorded one last. The task ends with the shell.
    pub fn sweep(&self, max_names: usize) -> impl Future<Output = ()> + use<> {
        let (mut session, leader_term) = (self.session(), self.leader_term.clone());
        async move {
            loop {
                sleep(PERIOD).await;
                let Some(client) = session.client().await else {
                    return;
                };
                if leader_term.borrow().is_none() {
                    continue;
                }
                let work = async {
                    tokio::try_join!(forget_stops(&client), forget_old_jobs(&client, max_names))
                };
                tokio::select! {
                    () = session.changed() => {}
                    swept = work => if let Err(error) = swept {
                        tracing::debug!(%error, "could not delete old znodes; will retry");
                    },
                }
            }
        }
    }
}

async fn forget_stops(client: &Client) -> Result<(), Error> {
    let stopped = Notes::read(client).await?.stopped;
    if stopped.is_empty() {
        return Ok(());
    }
    let members = BTreeSet::from_iter(client.list_children(path::ROSTER).await?);
    for (node, has_gate) in stopped {
        if !members.contains(&node.to_string()) {
            Note::Stopped { has_gate }.remove(node, client).await?;
        }
    }
    Ok(())
}

async fn forget_old_jobs(client: &Client, max_names: usize) -> Result<(), Error> {
    let directory = format!("/{DONE_JOBS}");
    if client
        .check_stat(&directory)
        .await?
        .is_none_or(|stat| stat.num_children as usize <= max_names)
    {
        return Ok(());
    }
    let mut by_use = Vec::new();
    for names in client.list_children(&directory).await?.chunks(BATCH) {
        let paths = Vec::from_iter(names.iter().map(|name| format!("{directory}/{name}")));
        let stats = try_join_all(paths.iter().map(|path| client.check_stat(path))).await?;
        by_use.extend(
            stats
                .into_iter()
                .zip(paths)
                .filter_map(|(stat, path)| Some((stat?.pzxid, path))),
        );
    }
    by_use.sort_unstable();
    for (_, path) in by_use.iter().rev().skip(max_names) {
        delete_tree(client, path, &|_| Ok(())).await?;
    }
    Ok(())
}
