//! The document and the keys on disk, with which a host serves while ZooKeeper is unreachable.

use std::{
    borrow::Cow,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tracing::error;
use weir_coord::zookeeper::{KeySet, Revision, StoredRequests};
use weir_model::requests::ApiKey;

const FILE: &str = "requests.json";

#[derive(Serialize, Deserialize)]
struct Content<'c> {
    fleet: Cow<'c, str>,
    document: Cow<'c, StoredRequests>,
    keys: Cow<'c, [ApiKey]>,
    #[serde(default)]
    keys_revision: Revision,
}

/// The file in the state directory.
pub(super) struct SavedFile {
    directory: PathBuf,
    fleet: String,
}

impl SavedFile {
    pub(super) fn new(state_dir: &Path, fleet: &str) -> Self {
        Self {
            directory: state_dir.to_owned(),
            fleet: fleet.to_owned(),
        }
    }

    /// Returns the content, unless the file is missing, malformed or another fleet's.
    pub(super) fn read(&self) -> Option<(StoredRequests, KeySet)> {
        let path = self.directory.join(FILE);
        let read =
            fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice::<Content<'_>>(&bytes)?));
        match read {
            Ok(content) if content.fleet == self.fleet => {
                let keys = KeySet {
                    keys: content.keys.into_owned(),
                    revision: content.keys_revision,
                };
                return Some((content.document.into_owned(), keys));
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                error!(%error, path = %path.display(), "ignoring the file; ZooKeeper has its content");
            }
            _ => {}
        }
        None
    }

    /// Returns a function that replaces the file in the background.
    pub(super) fn start_saving(self) -> impl Fn(Arc<StoredRequests>, Arc<KeySet>) {
        let (sender, contents) = watch::channel(None);
        let what = "the requests document and the API keys";
        let path = self.directory.join(FILE);
        tokio::spawn(weir_durable::save_each(
            contents,
            |parts| encode(parts.as_ref()),
            path,
            what,
        ));
        move |document, keys| drop(sender.send_replace(Some((self.fleet.clone(), document, keys))))
    }
}

fn encode(parts: Option<&(String, Arc<StoredRequests>, Arc<KeySet>)>) -> io::Result<Vec<u8>> {
    let (fleet, document, keys) = parts.ok_or(io::ErrorKind::InvalidInput)?;
    Ok(serde_json::to_vec(&Content {
        fleet: Cow::Borrowed(fleet),
        document: Cow::Borrowed(document),
        keys: Cow::Borrowed(&keys.keys),
        keys_revision: keys.revision,
    })?)
}
