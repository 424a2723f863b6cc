//! The document and the keys on disk, with which a host serves while ZooKeeper is unreachable.

use std::{
    borrow::Cow,
    fs, io,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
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
#[derive(Clone)]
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
        let path = self.path();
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

    pub(super) fn path(&self) -> PathBuf {
        self.directory.join(FILE)
    }

    /// Replaces the file. After a failure the old one stays.
    pub(super) fn write(&self, document: &StoredRequests, keys: &KeySet) -> io::Result<()> {
        let content = Content {
            fleet: Cow::Borrowed(&self.fleet),
            document: Cow::Borrowed(document),
            keys: Cow::Borrowed(&keys.keys),
            keys_revision: keys.revision,
        };
        weir_durable::replace(&self.path(), &serde_json::to_vec(&content)?)
    }
}
