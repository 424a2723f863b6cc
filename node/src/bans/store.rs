//! The place that has the bans: ZooKeeper in a fleet, and the state directory on a host alone.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::watch;
use weir_coord::zookeeper::{
    Ban, PolicyError, Store,
    table::{Change, ChangeError, Freshness, Outcome, Snapshot, Table},
};
use weir_model::{ban::covering, prefix::Prefix};
use weir_system::in_background;

use super::saved::SavedFile;

/// The origin of a ban that only the kernel had when the daemon started.
const KERNEL_ORIGIN: &str = "(kernel)";
/// Two ends of one ban differ by less than this after a conversion to the boot clock and back.
const CONVERSION_ERROR_MS: u64 = 50;

/// The result of one change.
pub(crate) type Changed = Result<Outcome<Ban>, ChangeError>;

/// See the [module](self).
#[derive(Clone, Debug)]
pub(crate) enum BanStore {
    Fleet(Table<Ban>),
    Alone(Arc<LocalStore>),
}

/// The store of a host alone. A change is on the disk before it is enforced.
#[derive(Debug)]
pub(crate) struct LocalStore {
    /// Its lock lets one change follow another.
    file: Mutex<SavedFile>,
    copy: watch::Sender<Snapshot<Ban>>,
}

impl BanStore {
    /// Opens the store. `held` has the bans of the kernel: they stay in force until the store is known.
    /// The bans of a fleet are saved once `may_save` is true.
    pub(super) async fn open(
        file: SavedFile,
        zookeeper: Option<Store>,
        held: Vec<(Prefix, u64)>,
        may_save: watch::Receiver<bool>,
    ) -> Self {
        let is_alone = zookeeper.is_none();
        let saved_file = file.clone();
        let mut copy = in_background(move || match saved_file.read() {
            Some(saved) if is_alone => saved,
            saved => with_held(saved.unwrap_or_default(), held, weir_clock::passed_ms()),
        })
        .await;
        let Some(zookeeper) = zookeeper else {
            copy.freshness = Freshness::Current;
            copy.set_source(None, &[]);
            return Self::Alone(Arc::new(LocalStore {
                file: Mutex::new(file),
                copy: watch::Sender::new(copy),
            }));
        };
        let table = Table::start(zookeeper, copy);
        super::spawn_once_set(may_save, file.save_each(table.copy()));
        Self::Fleet(table)
    }

    /// Returns this host's copy, with notice of its changes.
    pub(crate) fn copy(&self) -> watch::Receiver<Snapshot<Ban>> {
        match self {
            Self::Fleet(table) => table.copy(),
            Self::Alone(store) => store.copy.subscribe(),
        }
    }

    /// Makes changes, and returns the result of each. The copy has the successful ones by then.
    pub(crate) async fn change(&self, changes: Vec<Change<Ban>>) -> Vec<Changed> {
        match self {
            Self::Fleet(table) => table.change(changes).await,
            Self::Alone(store) => {
                let store = Arc::clone(store);
                in_background(move || store.change(changes)).await
            }
        }
    }

    /// See [`Table::include`].
    pub(crate) async fn include(&self, times_ms: Vec<(u8, i64)>) -> Result<(), ChangeError> {
        match self {
            Self::Fleet(table) => table.include(times_ms).await,
            Self::Alone(_) => Ok(()),
        }
    }

    /// Stores this host's copy again if ZooKeeper has lost the bans.
    pub(crate) async fn recover(&self) -> Result<(), PolicyError> {
        match self {
            Self::Fleet(table) => table.recover().await,
            Self::Alone(_) => Ok(()),
        }
    }
}

impl LocalStore {
    fn change(&self, changes: Vec<Change<Ban>>) -> Vec<Changed> {
        let file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        let mut bans = self.copy.borrow().clone();
        let outcomes = bans.apply(changes, weir_clock::passed_ms());
        if let Err(error) = file.write(&bans) {
            // The file has the old or the new content.
            let message = format!("cannot save the bans in the state directory: {error}");
            return vec![Err(ChangeError::Unknown(message.into())); outcomes.len()];
        }
        self.copy.send_replace(bans);
        outcomes.into_iter().map(Ok).collect()
    }
}

/// Adds the bans that the kernel holds for longer than the saved ones. The file may be seconds older, or lost.
fn with_held(mut bans: Snapshot<Ban>, held: Vec<(Prefix, u64)>, now_ms: u64) -> Snapshot<Ban> {
    for (prefix, ends_at_ms) in held {
        let earliest_ms = ends_at_ms.saturating_sub(CONVERSION_ERROR_MS);
        let is_saved = |wider| bans.rows_of(&wider, earliest_ms).next().is_some();
        if ends_at_ms > now_ms && !covering(prefix).any(is_saved) {
            bans.put(Ban {
                prefix,
                origin: KERNEL_ORIGIN.to_owned(),
                ends_at_ms,
                reason: "it was in force when the node started".to_owned(),
                copied_from: None,
            });
        }
    }
    bans
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_adds_only_what_the_file_lacks() {
        let prefix = |text: &str| text.parse::<Prefix>().unwrap();
        let mut saved = Snapshot::default();
        saved.put(Ban {
            prefix: prefix("198.51.0.0/16"),
            origin: "edge-1".to_owned(),
            ends_at_ms: 5_000,
            reason: String::new(),
            copied_from: None,
        });
        let held = [
            ("198.51.0.0/16", 5_001),
            ("198.51.100.7", 5_000),
            ("198.51.100.8", 9_000),
            ("203.0.113.1", 2_000),
            ("203.0.113.2", 1_000),
        ];
        let held = held.map(|(text, end)| (prefix(text), end));
        let bans = with_held(saved, held.into(), 1_000);
        let added = bans.rows(0).filter(|ban| ban.origin == KERNEL_ORIGIN);
        let mut added = Vec::from_iter(added.map(|ban| (ban.prefix, ban.ends_at_ms)));
        added.sort();
        assert_eq!(added, held[2..4]);
    }
}
