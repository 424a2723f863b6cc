//! This host's copy of the document, the keys and the overrides: from its disk first, then from ZooKeeper.

use std::{path::Path, sync::Arc, time::Duration};

use tokio::{sync::watch, task::spawn_blocking, time::sleep};
use tracing::{error, info};
use weir_coord::zookeeper::{
    KeySet, SavedTrial, Store, StoredRequests, StoredWorld,
    table::{Freshness, Snapshot, Table},
};
use weir_coord_core::trial::Countdown;
use weir_language::{
    Outcome,
    requests::{self, Scope},
};
use weir_model::{
    experiment::Record,
    regions::Portion,
    requests::{Override, Requests, RevokedKeys, Service},
};

use super::{
    revoked,
    saved::{Saved, SavedFile},
};
use crate::regions::{editions::Editions, world::World};

/// Time between two attempts to read the record of the world. A new document with worldwide limits waits meanwhile.
const RECORD_RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A version of the document, with its meaning.
#[derive(Debug)]
pub struct RequestsDocument {
    /// The version and the text.
    pub stored: Arc<StoredRequests>,
    /// The meaning.
    pub requests: Requests,
}

/// The latest value of something that is unknown at first.
type Latest<T> = watch::Receiver<Option<Arc<T>>>;

/// The document in force on this host, with notice of its changes.
pub type DocumentWatch = Latest<RequestsDocument>;

/// The experiments of the fleet, with notice of their changes; `None` until ZooKeeper has answered.
pub type RecordsWatch = Latest<Vec<Record>>;

/// Returns the services of a document, if there is one.
#[must_use]
pub fn services_of(document: &Option<Arc<RequestsDocument>>) -> &[Service] {
    document
        .as_ref()
        .map_or(&[], |document| &document.requests.services)
}

/// The copy. Its tasks run until the node's ZooKeeper shell ends.
#[derive(Clone, Debug)]
pub struct LocalCopy {
    pub(super) store: Store,
    world: World,
    editions: Arc<Editions>,
    portion_changes: watch::Receiver<()>,
    /// The document that was on the disk at the start, if the fleet had a record then.
    saved_in_world: Option<Arc<StoredRequests>>,
    /// The text in force, which this version of Weir may be unable to read.
    pub(super) texts: Latest<StoredRequests>,
    /// Receives a value after each read of the text from ZooKeeper.
    pub(super) trials: Latest<SavedTrial>,
    /// The last document that this version of Weir could read.
    pub(super) document: Latest<RequestsDocument>,
    /// True if it could not read the text in force.
    is_unreadable: watch::Receiver<bool>,
    pub(super) keys: Latest<KeySet>,
    pub(super) revoked_keys: watch::Receiver<RevokedKeys>,
    table: Table<Override>,
    pub(super) overrides: watch::Receiver<Snapshot<Override>>,
    experiments: RecordsWatch,
    pub(super) countdown: watch::Receiver<Option<Countdown>>,
}

impl LocalCopy {
    /// Reads this fleet's copy in the state directory, and follows the store from there.
    #[must_use]
    pub fn start(store: Store, state_dir: &Path, world: World) -> Self {
        let file = SavedFile::new(state_dir, world.name());
        let saved = file.read();
        let saved_text = saved.as_ref().map(|saved| saved.document.clone());
        let is_of_world = saved.as_ref().is_some_and(|saved| saved.is_of_world);
        let (text_sender, texts) = watch::channel(saved_text.clone());
        let (key_sender, keys) = watch::channel(saved.as_ref().map(|saved| saved.keys.clone()));
        let (trial_sender, trials) =
            watch::channel(saved.as_ref().and_then(|saved| saved.trial.clone()));
        let table = Table::start(
            store.clone(),
            saved.map(|saved| saved.overrides).unwrap_or_default(),
        );
        let (document_sender, document) = watch::channel(None);
        let (countdown_sender, countdown) = watch::channel(None);
        let (record_sender, experiments) = watch::channel(None);
        let (unreadable_sender, is_unreadable) = watch::channel(false);
        let editions = Editions::new(world.clone(), store.clone(), keys.clone(), table.clone());
        let copy = Self {
            editions: Arc::new(editions),
            is_unreadable,
            store: store.clone(),
            world: world.clone(),
            portion_changes: portion_changes(world.store().copy()),
            saved_in_world: saved_text.clone().filter(|_| is_of_world),
            texts: texts.clone(),
            trials: trials.clone(),
            document,
            keys,
            revoked_keys: revoked::follow(store.clone(), state_dir),
            overrides: table.copy(),
            table,
            experiments,
            countdown,
        };
        tokio::spawn(parse_each(
            texts,
            saved_text,
            world,
            document_sender,
            unreadable_sender,
        ));
        tokio::spawn(save_each(copy.clone(), file));
        let revoked_keys = copy.revoked_keys.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = store.requests().mirror(&text_sender, &trial_sender) => {}
                () = store.keys().mirror(&key_sender, &revoked_keys) => {}
                () = store.experiments().mirror(&record_sender) => {}
                () = store.requests().end_trials(trials, &countdown_sender, weir_loader::now) => {}
            }
        });
        copy
    }

    /// Returns the document in force on this host, and notice of its changes.
    #[must_use]
    pub fn document(&self) -> DocumentWatch {
        self.document.clone()
    }

    /// Returns the experiments of the fleet, and notice of their changes.
    #[must_use]
    pub fn experiments(&self) -> RecordsWatch {
        self.experiments.clone()
    }

    /// Returns the version of the text in force, which is 0 without one, and true if this node cannot read it.
    pub(crate) fn latest_version(&self) -> (u64, bool) {
        let version = self
            .texts
            .borrow()
            .as_ref()
            .map_or(0, |text| text.version.0);
        (version, *self.is_unreadable.borrow())
    }

    /// Returns true if this host has a document, a key, an override or the record of a world.
    pub(crate) fn has_any(&self) -> bool {
        self.texts.borrow().is_some()
            || self.world.stored().state.is_some()
            || self.known_keys().all().next().is_some()
            || self.overrides.borrow().count() > 0
    }

    /// Returns the name of the fleet.
    #[must_use]
    pub fn fleet(&self) -> &str {
        self.world.name()
    }

    /// Returns the place of the fleet in a world.
    pub(crate) const fn world(&self) -> &World {
        &self.world
    }

    /// Returns true if the fleet is in a world, and the document in force has a worldwide limit of this name.
    pub(crate) fn has_worldwide_limit(&self, name: &str) -> bool {
        let document = self.document.borrow();
        let mut limits = document
            .iter()
            .flat_map(|document| &document.requests.limits);
        self.world.stored().state.is_some()
            && limits.any(|limit| limit.is_worldwide && limit.name == name)
    }

    /// Returns the fleet's part of a document's worldwide limits; `None` outside a world. A host that has a world's
    /// document without the record has no places.
    pub(super) fn portion_for(&self, document: &RequestsDocument) -> Option<Portion> {
        let stored = self.world.stored();
        let lacks_record = stored.revision == 0
            && self
                .saved_in_world
                .as_ref()
                .is_some_and(|saved| saved.text == document.stored.text);
        lacks_record
            .then(Portion::default)
            .or_else(|| stored.portion().cloned())
    }

    /// Returns the editions in which regions copy the fleet's data.
    pub(crate) fn editions(&self) -> &Editions {
        &self.editions
    }

    /// Returns the store that the copy follows.
    #[must_use]
    pub const fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the table of the overrides.
    pub(crate) const fn overrides(&self) -> &Table<Override> {
        &self.table
    }

    /// Returns the keys that this host has.
    pub(crate) fn known_keys(&self) -> Arc<KeySet> {
        self.keys.borrow().clone().unwrap_or_default()
    }

    /// Waits until this host has all keys and overrides, from its disk or from ZooKeeper.
    pub(super) async fn loaded(&self) -> Option<()> {
        self.keys.clone().wait_for(Option::is_some).await.ok()?;
        let is_whole = |copy: &Snapshot<Override>| copy.freshness != Freshness::Incomplete;
        self.overrides
            .clone()
            .wait_for(is_whole)
            .await
            .ok()
            .map(drop)
    }

    /// Waits until the document, keys, overrides or portion have changed. Returns false when the copy has ended.
    pub(super) async fn changed(&mut self) -> bool {
        tokio::select! {
            changed = self.document.changed() => changed.is_ok(),
            changed = self.keys.changed() => changed.is_ok(),
            changed = self.overrides.changed() => changed.is_ok(),
            changed = self.portion_changes.changed() => changed.is_ok(),
        }
    }
}

/// Checks a text in another thread, since a large one would delay the daemon's tick.
pub(super) async fn check(text: String) -> Outcome<Requests> {
    let checked = spawn_blocking(move || requests::check(&text, Scope::Fleet)).await;
    checked.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

/// Returns notice of the changes that matter to [`LocalCopy::portion_for`], which are few of all.
fn portion_changes(mut worlds: watch::Receiver<Arc<StoredWorld>>) -> watch::Receiver<()> {
    let (sender, changes) = watch::channel(());
    let mut last = worlds.borrow_and_update().clone();
    tokio::spawn(async move {
        while worlds.changed().await.is_ok() {
            let world = worlds.borrow_and_update().clone();
            if last.revision == 0 || last.portion() != world.portion() {
                sender.send_replace(());
            }
            last = world;
        }
    });
    changes
}

async fn parse_each(
    mut texts: Latest<StoredRequests>,
    saved_text: Option<Arc<StoredRequests>>,
    world: World,
    documents: watch::Sender<Option<Arc<RequestsDocument>>>,
    is_unreadable: watch::Sender<bool>,
) {
    texts.mark_changed();
    while texts.changed().await.is_ok() {
        let Some(stored) = texts.borrow_and_update().clone() else {
            continue;
        };
        let version = stored.version;
        let checked = check(stored.text.clone()).await.into_result();
        is_unreadable.send_replace(checked.is_err());
        match checked {
            Ok(requests) => {
                // The fleet may have joined a world while this node was down.
                let needs_record = requests.limits.iter().any(|limit| limit.is_worldwide)
                    && saved_text.as_ref() != Some(&stored);
                while needs_record && world.store().latest().await.is_err() {
                    sleep(RECORD_RETRY_PAUSE).await;
                }
                info!(%version, routes = requests.routes.len(), "requests document in force");
                documents.send_replace(Some(Arc::new(RequestsDocument { stored, requests })));
            }
            Err(problems) => {
                let problem = problems.first().map(ToString::to_string);
                error!(%version, problem, "cannot read the requests document; keeping the last one");
            }
        }
    }
}

async fn save_each(mut copy: LocalCopy, file: SavedFile) {
    let save = file.start_saving();
    let mut trials = copy.trials.clone();
    let mut trial = trials.borrow().clone();
    loop {
        let is_running = tokio::select! {
            is_running = copy.changed() => is_running,
            changed = trials.changed() => match changed {
                // Each read of the document sends the trial again.
                Ok(()) if *trials.borrow() == trial => continue,
                changed => changed.is_ok(),
            },
        };
        if !is_running || copy.loaded().await.is_none() {
            return;
        }
        let latest_trial = trials.borrow_and_update().clone();
        let document = copy.document.borrow_and_update().clone();
        let keys = copy.keys.borrow_and_update().clone();
        if let Some((document, keys)) = document.zip(keys) {
            // The trial may be that of a later text, which this host has not parsed.
            if copy.latest_version().0 == document.stored.version.0 {
                trial = latest_trial;
            }
            save(Saved {
                document: document.stored.clone(),
                trial: trial.clone(),
                is_of_world: copy.portion_for(&document).is_some(),
                keys,
                overrides: copy.overrides.borrow_and_update().clone(),
            });
        }
    }
}
