//! Persistent watches of a directory and all znodes below it.

use zookeeper_client::{AddWatchMode, Client, Error, PersistentWatcher};

/// Sets the watch on the present connection.
///
/// Call it again after each event of the session, before the old watcher is dropped. The library does not set
/// persistent watches again when it reconnects, so the old one would receive no further changes.
pub(crate) async fn watch_below(client: &Client, path: &str) -> Result<PersistentWatcher, Error> {
    client.watch(path, AddWatchMode::PersistentRecursive).await
}
