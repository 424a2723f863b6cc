//! The bans that one gate has yet to receive, and those that gates have confirmed.

use std::{collections::BTreeMap, future::pending, sync::Arc};

use tokio::sync::watch;
use weir_proto::gate::v1::{BanReceipt, FeedBan, FeedBanShard};
use weir_system::{in_background, random_id};

use super::{BannedPrefixes, Bans, InForce};

/// The generation of the copy that each gate has confirmed, by the number of its stream. It has only the open
/// streams.
#[derive(Clone, Debug, Default)]
pub(crate) struct Confirmations(watch::Sender<BTreeMap<u64, u64>>);

impl Confirmations {
    /// Records a gate's receipt. That of a closed stream is ignored.
    pub(crate) fn record(&self, receipt: BanReceipt) {
        self.0.send_modify(|streams| {
            if let Some(confirmed) = streams.get_mut(&receipt.stream) {
                *confirmed = receipt.generation.max(*confirmed);
            }
        });
    }

    /// Waits until each gate has confirmed this generation, or has closed its stream.
    pub(super) async fn reached(&self, generation: u64) {
        let mut streams = self.0.subscribe();
        let reached = streams.wait_for(|streams| streams.values().all(|one| *one >= generation));
        // This cannot fail while the sender exists.
        let _ = reached.await;
    }
}

/// The entry of one stream in [`Confirmations`]. Dropping it removes the entry.
#[derive(Debug)]
struct Receipts {
    confirmations: Confirmations,
    /// The latest receipt that was sent.
    sent: BanReceipt,
}

impl Receipts {
    fn new(confirmations: Confirmations) -> Self {
        // A counter would let a receipt for the previous daemon count for this one.
        let stream = random_id();
        confirmations.0.send_modify(|streams| {
            streams.insert(stream, 0);
        });
        Self {
            confirmations,
            sent: BanReceipt {
                stream,
                generation: 0,
            },
        }
    }

    /// Returns the receipt for a generation, unless it has been sent.
    fn take_unsent(&mut self, generation: u64) -> Option<BanReceipt> {
        let before = std::mem::replace(&mut self.sent.generation, generation);
        (before != generation).then_some(self.sent)
    }
}

impl Drop for Receipts {
    fn drop(&mut self) {
        self.confirmations.0.send_modify(|streams| {
            streams.remove(&self.sent.stream);
        });
    }
}

/// The state of one gate's stream.
#[derive(Debug)]
pub(crate) struct BanFeed {
    in_force: watch::Receiver<InForce>,
    /// The shards that the gate has; empty before the first update.
    sent: Vec<BannedPrefixes>,
    receipts: Receipts,
}

impl BanFeed {
    /// Begins a stream. A gate replaces its bans with the first update, so that should have all of them.
    pub(crate) async fn open(bans: Bans) -> Self {
        bans.wait_until_loaded().await;
        Self {
            receipts: Receipts::new(bans.confirmations.clone()),
            in_force: bans.in_force(),
            sent: Vec::new(),
        }
    }

    /// Returns the shards that have changed and their receipt, and notes them as sent.
    pub(crate) async fn take_unsent(&mut self) -> (Vec<FeedBanShard>, Option<BanReceipt>) {
        let InForce {
            shards: latest,
            stored,
            ..
        } = self.in_force.borrow_and_update().clone();
        let receipt = self.receipts.take_unsent(stored.generation());
        let sent = std::mem::replace(&mut self.sent, latest.clone());
        in_background(move || {
            let is_unsent = |(index, shard): &(usize, &BannedPrefixes)| {
                !sent
                    .get(*index)
                    .is_some_and(|sent| Arc::ptr_eq(sent, shard))
            };
            let unsent = latest.iter().enumerate().filter(is_unsent);
            (unsent.map(to_proto).collect(), receipt)
        })
        .await
    }

    /// Waits until the bans may have changed.
    pub(crate) async fn changed(&mut self) {
        if self.in_force.changed().await.is_err() {
            pending().await
        }
    }
}

fn to_proto((index, shard): (usize, &BannedPrefixes)) -> FeedBanShard {
    let now_ms = weir_clock::passed_ms();
    let lasting = shard.iter().filter(|(_, end)| *end > now_ms);
    FeedBanShard {
        index: index as u32,
        bans: Vec::from_iter(lasting.map(|&(prefix, end)| FeedBan::new(prefix, end))),
    }
}
