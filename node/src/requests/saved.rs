//! The document, the keys and the overrides on disk, with which a host serves while ZooKeeper is unreachable. They
//! share one file, so that no host has a document without the others.

use std::{path::Path, sync::Arc};

use serde::{Deserialize, Serialize, Serializer};
use tokio::sync::watch;
use weir_coord::zookeeper::{KeySet, SavedTrial, StoredRequests, ZnodeState, table::Snapshot};
use weir_model::requests::{ApiKey, Override};
use weir_system::saved::SavedJson;

/// The file's name in the state directory.
pub(crate) const FILE: &str = "requests.json";
/// The version of the file's format.
const VERSION: u32 = 1;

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
pub(super) struct SavedFile(SavedJson<Content<StoredRequests, ApiKey, Override>>);

impl SavedFile {
    pub(super) fn new(state_dir: &Path, fleet: &str) -> Self {
        let what = "the requests document and the API keys";
        Self(SavedJson::new(state_dir.join(FILE), what, VERSION).of_fleet(fleet))
    }

    /// Returns the content, unless the file is missing, unusable or another fleet's.
    pub(super) fn read(&self) -> Option<Saved> {
        let content = self.0.read()?;
        let mut overrides = Snapshot::from_iter(content.overrides);
        overrides.set_source(content.overrides_created_at_ms, &content.overrides_times_ms);
        Some(Saved {
            document: Arc::new(content.document),
            trial: content.trial.map(Arc::new),
            is_of_world: content.is_of_world,
            keys: Arc::new(KeySet::saved(content.keys, content.keys_revision)),
            overrides,
        })
    }

    /// Returns a function that replaces the file in the background.
    pub(super) fn start_saving(self) -> impl Fn(Saved) {
        let (sender, contents) = watch::channel(None);
        tokio::spawn(self.0.save_each(contents));
        move |saved| drop(sender.send_replace(Some(saved)))
    }
}

impl Serialize for Saved {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let content = Content {
            document: &*self.document,
            trial: self.trial.as_deref().cloned(),
            is_of_world: self.is_of_world,
            keys: self.keys.all().collect(),
            keys_revision: self.keys.revision(),
            // This host's clock may be wrong, and its copy may have to restore the table.
            overrides: self.overrides.rows(0).collect(),
            overrides_created_at_ms: self.overrides.created_at_ms,
            overrides_times_ms: self.overrides.times_ms().to_vec(),
        };
        content.serialize(serializer)
    }
}
