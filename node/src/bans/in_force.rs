//! The bans that this host enforces: those of the store that overlap no protected prefix.

use std::sync::Arc;

use tokio::sync::watch;
use weir_coord::zookeeper::{
    Ban,
    table::{Shard, Snapshot},
};
use weir_model::prefix::Prefix;
use weir_system::in_background;

use super::protection::Protection;
use crate::regions::bans::Regions;

/// The banned prefixes of one shard in their order, each with its latest end in milliseconds since 1970.
pub(crate) type BannedPrefixes = Arc<[(Prefix, u64)]>;

/// The bans at one time.
#[derive(Clone, Debug)]
pub(crate) struct InForce {
    /// All bans, also the ignored ones.
    pub(crate) stored: Snapshot<Ban>,
    pub(crate) protection: Arc<Protection>,
    /// The enforced ones, by shard. A shard that has not changed stays the same [`Arc`].
    pub(crate) shards: Vec<BannedPrefixes>,
    /// The source of the region's name in listed origins.
    pub(super) regions: Option<Regions>,
}

impl InForce {
    pub(crate) fn new(stored: Snapshot<Ban>, protection: Arc<Protection>) -> Self {
        let shards = stored.shards().iter();
        Self {
            shards: shards.map(|shard| banned(shard, &protection)).collect(),
            stored,
            protection,
            regions: None,
        }
    }

    /// Returns the next state. It looks only at the shards that may have changed.
    pub(crate) fn next(&self, stored: Snapshot<Ban>, protection: Arc<Protection>) -> Self {
        let mut shards = self.shards.clone();
        let pairs = self.stored.shards().iter().zip(stored.shards());
        for (shard, (before, after)) in shards.iter_mut().zip(pairs) {
            if Arc::ptr_eq(before, after) && Arc::ptr_eq(&self.protection, &protection) {
                continue;
            }
            let prefixes = banned(after, &protection);
            if prefixes != *shard {
                *shard = prefixes;
            }
        }
        Self {
            stored,
            protection,
            shards,
            regions: self.regions.clone(),
        }
    }
}

fn banned(shard: &Shard<Ban>, protection: &Protection) -> BannedPrefixes {
    let by_prefix = shard.rows().chunk_by(|one, next| one.prefix == next.prefix);
    let latest = by_prefix.filter_map(|bans| bans.iter().max_by_key(|ban| ban.ends_at_ms));
    let enforced = latest.filter(|ban| protection.of(ban.prefix).is_none());
    enforced.map(|ban| (ban.prefix, ban.ends_at_ms)).collect()
}

/// Keeps the bans in force up to date, until the store or the daemon has ended.
pub(super) async fn follow(
    mut copy: watch::Receiver<Snapshot<Ban>>,
    mut protection: watch::Receiver<Arc<Protection>>,
    in_force: watch::Sender<InForce>,
) -> Option<()> {
    loop {
        let before = in_force.borrow().clone();
        let stored = copy.borrow_and_update().clone();
        let protected = protection.borrow_and_update().clone();
        in_force.send_replace(in_background(move || before.next(stored, protected)).await);
        tokio::select! {
            changed = copy.changed() => changed.ok()?,
            changed = protection.changed() => changed.ok()?,
        }
    }
}
