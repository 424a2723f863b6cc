//! The state of the region on disk, with which a host keeps to its portion while ZooKeeper is unreachable.

use std::{path::Path, sync::Arc};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tracing::info;
use weir_coord::zookeeper::StoredWorld;
use weir_system::saved::SavedJson;

/// The file's name in the state directory.
pub(crate) const FILE: &str = "world.json";
/// The version of the file's format.
const VERSION: u32 = 1;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Content {
    pub(super) world: StoredWorld,
}

pub(super) fn file(state_dir: &Path, fleet: &str) -> SavedJson<Content> {
    SavedJson::new(state_dir.join(FILE), "the record of the world", VERSION).of_fleet(fleet)
}

/// Saves each later state, and logs the changes of the portion.
pub(super) async fn save_each(
    mut copy: watch::Receiver<Arc<StoredWorld>>,
    file: SavedJson<Content>,
) {
    let (sender, contents) = watch::channel(Content::default());
    tokio::spawn(file.save_each(contents));
    let mut logged = None;
    while copy.changed().await.is_ok() {
        let world = StoredWorld::clone(&copy.borrow_and_update());
        let percent = world.portion().map(|portion| portion.places.percent());
        if std::mem::replace(&mut logged, percent) != percent {
            info!(
                percent = percent.unwrap_or(100),
                "this fleet's portion of the worldwide limits"
            );
        }
        sender.send_replace(Content { world });
    }
}
