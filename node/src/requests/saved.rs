//! The document, the keys and the overrides on disk, with which a host serves while ZooKeeper is unreachable. They
//! share one file, so that no host has a document without the others.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tracing::error;
use weir_coord::zookeeper::{KeySet, SavedTrial, StoredRequests, ZnodeState, table::Snapshot};
use weir_model::requests::{ApiKey, Override};
use weir_system::durable;

/// The file's name in the state directory.
pub(crate) const FILE: &str = "requests.json";

/// The state that is saved.
#[derive(Clone)]
pub(super) struct Saved {
    pub(super) document: Arc<StoredRequests>,
    pub(super) trial: Option<Arc<SavedTrial>>,
    /// True if the fleet had the record of a world, which is in another file.
    pub(super) is_of_world: bool,
    pub(super) keys: Arc<KeySet>,
    pub(super) overrides: Snapshot<Override>,
}

/// The file's content, which is written from references.
#[derive(Serialize, Deserialize)]
struct Content<Document, Key, Row> {
    fleet: String,
    document: Document,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    trial: Option<SavedTrial>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_of_world: bool,
    keys: Vec<Key>,
    #[serde(default)]
    keys_revision: ZnodeState,
    #[serde(default = "Vec::new")]
    overrides: Vec<Row>,
    /// Identifies the table in ZooKeeper of which `overrides` is a copy.
    overrides_created_at_ms: Option<i64>,
    /// The times of its shards' states.
    #[serde(default)]
    overrides_times_ms: Vec<i64>,
}

/// The file in the state directory.
pub(super) struct SavedFile {
    path: PathBuf,
    fleet: String,
}

impl SavedFile {
    pub(super) fn new(state_dir: &Path, fleet: &str) -> Self {
        Self {
            path: state_dir.join(FILE),
            fleet: fleet.to_owned(),
        }
    }

    /// Returns the content, unless the file is missing, malformed or another fleet's.
    pub(super) fn read(&self) -> Option<Saved> {
        let read: io::Result<Content<StoredRequests, ApiKey, Override>> =
            fs::read(&self.path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        match read {
            Ok(content) if content.fleet == self.fleet => {
                let mut overrides = Snapshot::from_iter(content.overrides);
                overrides.set_source(content.overrides_created_at_ms, &content.overrides_times_ms);
                return Some(Saved {
                    document: Arc::new(content.document),
                    trial: content.trial.map(Arc::new),
                    is_of_world: content.is_of_world,
                    keys: Arc::new(KeySet::saved(content.keys, content.keys_revision)),
                    overrides,
                });
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                error!(%error, path = %self.path.display(), "ignoring the file; ZooKeeper has its content");
            }
            _ => {}
        }
        None
    }

    /// Returns a function that replaces the file in the background.
    pub(super) fn start_saving(self) -> impl Fn(Saved) {
        let (sender, contents) = watch::channel(None);
        let what = "the requests document and the API keys";
        tokio::spawn(durable::stream_each(
            contents,
            |parts, to| write(parts.as_ref(), to),
            self.path,
            what,
        ));
        move |saved| drop(sender.send_replace(Some((self.fleet.clone(), saved))))
    }
}

fn write(parts: Option<&(String, Saved)>, to: impl io::Write) -> io::Result<()> {
    let (
        fleet,
        Saved {
            document,
            trial,
            is_of_world,
            keys,
            overrides,
        },
    ) = parts.ok_or(io::ErrorKind::InvalidInput)?;
    let content = Content {
        fleet: fleet.clone(),
        document: &**document,
        trial: trial.as_deref().cloned(),
        is_of_world: *is_of_world,
        keys: keys.all().collect(),
        keys_revision: keys.revision(),
        // This host's clock may be wrong, and its copy may have to restore the table.
        overrides: overrides.rows(0).collect(),
        overrides_created_at_ms: overrides.created_at_ms,
        overrides_times_ms: overrides.times_ms().to_vec(),
    };
    Ok(serde_json::to_writer(to, &content)?)
}
