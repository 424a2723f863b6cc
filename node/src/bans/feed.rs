//! The bans that one gate has yet to receive.

use std::{future::pending, sync::Arc};

use tokio::sync::watch;
use weir_coord::zookeeper::table::{in_background, unix_ms};
use weir_proto::gate::v1::{FeedBan, FeedBanShard};

use super::{BannedPrefixes, Bans, InForce};

/// The state of one gate's stream.
#[derive(Debug)]
pub(crate) struct BanFeed {
    /// `None` for a gate that enforces no bans.
    in_force: Option<watch::Receiver<InForce>>,
    /// The shards that the gate has; empty before the first update.
    sent: Vec<BannedPrefixes>,
}

impl BanFeed {
    /// Begins a stream. A gate replaces its bans with the first update, so that should have all of them.
    pub(crate) async fn open(bans: Option<Bans>) -> Self {
        if let Some(bans) = &bans {
            bans.wait_until_loaded().await;
        }
        Self {
            in_force: bans.map(|bans| bans.in_force()),
            sent: Vec::new(),
        }
    }

    /// Returns the shards that have changed, and notes them as sent.
    pub(crate) async fn take_unsent(&mut self) -> Vec<FeedBanShard> {
        let Some(in_force) = &mut self.in_force else {
            return Vec::new();
        };
        let latest = in_force.borrow_and_update().shards.clone();
        let sent = std::mem::replace(&mut self.sent, latest.clone());
        in_background(move || {
            let is_unsent = |(index, shard): &(usize, &BannedPrefixes)| {
                !sent
                    .get(*index)
                    .is_some_and(|sent| Arc::ptr_eq(sent, shard))
            };
            let unsent = latest.iter().enumerate().filter(is_unsent);
            unsent.map(to_proto).collect()
        })
        .await
    }

    /// Waits until the bans may have changed.
    pub(crate) async fn changed(&mut self) {
        if let Some(in_force) = &mut self.in_force
            && in_force.changed().await.is_ok()
        {
            return;
        }
        pending().await
    }
}

fn to_proto((index, shard): (usize, &BannedPrefixes)) -> FeedBanShard {
    let now_ms = unix_ms();
    let lasting = shard.iter().filter(|(_, end)| *end > now_ms);
    FeedBanShard {
        index: index as u32,
        bans: Vec::from_iter(lasting.map(|&(prefix, end)| FeedBan::new(prefix, end))),
    }
}
