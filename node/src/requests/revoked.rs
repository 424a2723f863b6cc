//! This host's copy of the list of revoked keys, from which it returns after ZooKeeper has lost it.

use std::{fs, io, path::Path};

use tokio::sync::watch;
use tracing::error;
use weir_coord::zookeeper::Store;
use weir_model::requests::RevokedKeys;
use weir_system::durable;

/// The file's name in the state directory. It has the bytes of the znode.
pub(crate) const FILE: &str = "revoked-keys";

/// Reads the file, and keeps it and the returned copy up to date until the node's ZooKeeper shell ends.
pub(super) fn follow(store: Store, state_dir: &Path) -> watch::Receiver<RevokedKeys> {
    let path = state_dir.join(FILE);
    let saved = fs::read(&path).unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            error!(%error, path = %path.display(), "ignoring the file; ZooKeeper has its content");
        }
        Vec::new()
    });
    let (sender, copy) = watch::channel(RevokedKeys::from_bytes(&saved));
    let encode = |revoked: &RevokedKeys| Ok(revoked.as_bytes().to_vec());
    tokio::spawn(durable::save_each(
        copy.clone(),
        encode,
        path,
        "the ids of revoked keys",
    ));
    tokio::spawn(async move { store.keys().mirror_revoked(&sender).await });
    copy
}
