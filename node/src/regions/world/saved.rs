//! The state of the region on disk, with which a host keeps to its portion while ZooKeeper is unreachable.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tracing::{error, info};
use weir_coord::zookeeper::StoredWorld;
use weir_system::durable;

/// The file's name in the state directory.
pub(crate) const FILE: &str = "world.json";

#[derive(Clone, Default, Serialize, Deserialize)]
struct Content {
    fleet: String,
    world: StoredWorld,
}

/// Returns the saved state, unless the file is missing, malformed or another fleet's.
pub(super) fn read(state_dir: &Path, fleet: &str) -> StoredWorld {
    let path = state_dir.join(FILE);
    match fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice::<Content>(&bytes)?)) {
        Ok(content) if content.fleet == fleet => return content.world,
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            error!(%error, path = %path.display(), "ignoring the file; ZooKeeper has its content");
        }
        _ => {}
    }
    StoredWorld::default()
}

/// Saves each later state, and logs the changes of the portion.
pub(super) async fn save_each(
    mut copy: watch::Receiver<Arc<StoredWorld>>,
    path: PathBuf,
    fleet: String,
) {
    let (sender, contents) = watch::channel(Content::default());
    let encode = |content: &Content| Ok(serde_json::to_vec(content)?);
    tokio::spawn(durable::save_each(
        contents,
        encode,
        path,
        "the record of the world",
    ));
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
        sender.send_replace(Content {
            fleet: fleet.clone(),
            world,
        });
    }
}
