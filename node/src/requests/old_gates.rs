//! Refuses gates that are too old for this node, and tells the fleet about other older ones, so that commands refuse
//! what those cannot enforce.

use std::time::{Duration, Instant};

use tokio::{sync::watch, time::sleep};
use tonic::Status;
use tracing::warn;
use weir_coord::zookeeper::Store;
use weir_coord_core::release::OLDEST_RELEASE;
use weir_language::LANGUAGE_LEVEL;

/// The language level of [`OLDEST_RELEASE`].
const OLDEST_LEVEL: u32 = 17;
/// Time after its last attempt for which a refused gate counts as running. It tries ten times a second.
const REFUSAL_LASTS: Duration = Duration::from_secs(3);
/// Time between two checks of the registration, which a new session replaces.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The older gates of this host. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct OldGates {
    /// The levels of those that follow this node.
    levels: watch::Sender<Vec<u32>>,
    last_refusal: watch::Sender<Option<Instant>>,
}

impl OldGates {
    pub(crate) fn start(store: Store) -> Self {
        let (levels, changes) = watch::channel(Vec::new());
        tokio::spawn(register_each(store, changes));
        Self {
            levels,
            last_refusal: watch::Sender::default(),
        }
    }

    /// Refuses a gate whose level is below [`OLDEST_LEVEL`].
    pub(crate) fn admit(&self, level: u32) -> Result<(), Status> {
        if level >= OLDEST_LEVEL {
            return Ok(());
        }
        let reason = format!(
            "the gate is too old for the node of its host; upgrade it to {OLDEST_RELEASE} first"
        );
        if !self.is_refusing() {
            warn!(reason, "refused a gate");
        }
        self.last_refusal.send_replace(Some(Instant::now()));
        Err(Status::failed_precondition(reason))
    }

    /// Returns true while a refused gate keeps trying.
    pub(crate) fn is_refusing(&self) -> bool {
        let last = *self.last_refusal.borrow();
        last.is_some_and(|last| last.elapsed() < REFUSAL_LASTS)
    }

    /// Counts a gate with this level until its feed has ended.
    pub(crate) async fn count_during(&self, level: u32, feed: impl Future<Output = ()>) {
        if level >= LANGUAGE_LEVEL {
            return feed.await;
        }
        self.levels.send_modify(|levels| levels.push(level));
        feed.await;
        self.levels.send_modify(|levels| {
            if let Some(own) = levels.iter().position(|one| *one == level) {
                levels.swap_remove(own);
            }
        });
    }
}

async fn register_each(store: Store, mut levels: watch::Receiver<Vec<u32>>) -> Option<()> {
    let mut is_settled = true;
    loop {
        tokio::select! {
            changed = levels.changed() => changed.ok()?,
            () = sleep(CHECK_INTERVAL), if !is_settled => {}
        }
        let lowest = levels.borrow_and_update().iter().copied().min();
        is_settled = store.registrations().register_gates(lowest).await && lowest.is_none();
    }
}
