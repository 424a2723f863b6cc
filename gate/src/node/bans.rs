//! The bans from the node's feed, with a copy for a gate that starts while the node is down.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
use prost::Message as _;
use tokio::{sync::watch, time::sleep};
use tracing::warn;
use weir_admission::{Admission, Ban};
use weir_node_client::SavedCopy;
use weir_proto::gate::v1::{FeedBanShard, FeedUpdate};

/// The copy in the state directory.
pub(crate) const COPY: SavedCopy = SavedCopy {
    file: "bans",
    content: "the bans",
};
/// Minimum time between two writes of the copy, so that a storm of bans leaves the disk to the counters.
const SAVE_PAUSE: Duration = Duration::from_secs(1);

/// The shards that have bans, each encoded as a [`FeedUpdate`]. Joined, they are one such message.
type EncodedShards = BTreeMap<u8, Bytes>;

/// Puts the bans of updates in force, and saves them.
#[derive(Clone)]
pub(super) struct BanFollower {
    admission: Admission,
    shards: watch::Sender<EncodedShards>,
}

impl BanFollower {
    /// Puts the saved bans in force, and saves later changes in a task.
    pub(super) fn start(state_dir: &Path, admission: Admission) -> Self {
        let follower = Self {
            admission,
            shards: watch::Sender::default(),
        };
        if let Some(saved) = COPY.read::<FeedUpdate>(state_dir) {
            follower.apply(saved.ban_shards);
        }
        tokio::spawn(save(follower.shards.subscribe(), state_dir.to_owned()));
        follower
    }

    /// Replaces these shards.
    pub(super) fn apply(&self, shards: Vec<FeedBanShard>) {
        for shard in shards {
            match checked(&shard) {
                Some((index, bans)) => self.replace(index, &bans, shard),
                None => warn!(
                    shard = shard.index,
                    "cannot read a shard of the bans; keeping its last ones"
                ),
            }
        }
    }

    fn replace(&self, index: u8, bans: &[Ban], shard: FeedBanShard) {
        self.admission.bans().replace(index, bans);
        let update = FeedUpdate {
            ban_shards: vec![shard],
            ..FeedUpdate::default()
        };
        let encoded = (!bans.is_empty()).then(|| Bytes::from(update.encode_to_vec()));
        self.shards.send_if_modified(|shards| match encoded {
            Some(encoded) => shards.insert(index, encoded.clone()) != Some(encoded),
            None => shards.remove(&index).is_some(),
        });
    }
}

fn checked(shard: &FeedBanShard) -> Option<(u8, Vec<Ban>)> {
    let bans = shard.bans.iter().map(|ban| {
        Some(Ban {
            prefix: ban.prefix().ok()?,
            ends_at_ms: ban.ends_at_ms,
        })
    });
    Some((shard.index.try_into().ok()?, bans.collect::<Option<_>>()?))
}

/// Writes the latest shards to the copy, at most once in [`SAVE_PAUSE`].
async fn save(mut changes: watch::Receiver<EncodedShards>, state_dir: PathBuf) {
    let (due, to_save) = watch::channel(Vec::<Bytes>::new());
    tokio::spawn(COPY.save_each(&state_dir, to_save, |shards, to| {
        shards.iter().try_for_each(|shard| to.write_all(shard))
    }));
    while changes.changed().await.is_ok() {
        due.send_replace(changes.borrow_and_update().values().cloned().collect());
        sleep(SAVE_PAUSE).await;
    }
}
