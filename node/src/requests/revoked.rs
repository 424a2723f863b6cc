//! This host's copy of the list of revoked keys, from which it returns after ZooKeeper has lost it.

use std::path::Path;

use tokio::sync::watch;
use weir_coord::zookeeper::Store;
use weir_model::requests::RevokedKeys;
use weir_system::{durable, saved};

/// The file's name in the state directory. It has the bytes of the znode.
pub(crate) const FILE: &str = "revoked-keys";
const WHAT: &str = "the ids of revoked keys";

/// Reads the file, and keeps it and the returned copy up to date until the node's ZooKeeper shell ends.
pub(super) fn follow(store: Store, state_dir: &Path) -> watch::Receiver<RevokedKeys> {
    let path = state_dir.join(FILE);
    let saved = saved::read(&path, WHAT, |bytes| Ok(RevokedKeys::from_bytes(bytes)));
    let (sender, copy) = watch::channel(saved.unwrap_or_default());
    let encode = |revoked: &RevokedKeys| Ok(revoked.as_bytes().to_vec());
    tokio::spawn(durable::save_each(copy.clone(), encode, path, WHAT));
    tokio::spawn(async move { store.keys().mirror_revoked(&sender).await });
    copy
}
