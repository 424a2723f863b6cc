//! Tells the fleet about gates that are older than this node, so that commands refuse what they cannot enforce.

use std::time::Duration;

use tokio::{sync::watch, time::sleep};
use weir_coord::zookeeper::RequestsStore;
use weir_language::LANGUAGE_LEVEL;

/// The last level of the language whose gates do not state their level. Earlier gates count as having it.
const UNSTATED_LEVEL: u32 = 9;
/// Time between two checks of the registration, which a new session replaces.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The levels of the gates that follow this node.
#[derive(Clone, Debug)]
pub(crate) struct OldGates(watch::Sender<Vec<u32>>);

impl OldGates {
    pub(crate) fn start(store: RequestsStore) -> Self {
        let (sender, levels) = watch::channel(Vec::new());
        tokio::spawn(register_each(store, levels));
        Self(sender)
    }

    /// Counts a gate with this level until its feed has ended.
    pub(crate) async fn count_during(&self, level: u32, feed: impl Future<Output = ()>) {
        let level = level.max(UNSTATED_LEVEL);
        if level >= LANGUAGE_LEVEL {
            return feed.await;
        }
        self.0.send_modify(|levels| levels.push(level));
        feed.await;
        self.0.send_modify(|levels| {
            if let Some(own) = levels.iter().position(|one| *one == level) {
                levels.swap_remove(own);
            }
        });
    }
}

async fn register_each(store: RequestsStore, mut levels: watch::Receiver<Vec<u32>>) -> Option<()> {
    let mut is_settled = true;
    loop {
        tokio::select! {
            changed = levels.changed() => changed.ok()?,
            () = sleep(CHECK_INTERVAL), if !is_settled => {}
        }
        let lowest = levels.borrow_and_update().iter().copied().min();
        is_settled = store.register_gates(lowest).await && lowest.is_none();
    }
}
