//! The way of exposures and outcomes out of a gate's process.
//!
//! They are written to a spool twice a second, and stay there until the rows have them. So no request waits, and neither
//! a reload nor a missing node loses any.

use std::{
    mem,
    path::Path,
    sync::{Arc, Mutex, PoisonError, atomic::AtomicBool},
    time::Duration,
};

use arc_swap::ArcSwap;
use tokio::time::{sleep, timeout};
use weir_experiment::{Tally, TallyKey};
use weir_model::experiment::MAX_LIVE;
use weir_proto::tallies::v1::EventBatch;
use weir_system::in_background;

use crate::{live::Live, spool::Spool};

/// The directory of the queue, within the state directory.
pub const SPOOL_DIRECTORY: &str = "events";

/// The time between two writes, which a killed process loses.
pub const FLUSH_PERIOD: Duration = Duration::from_millis(500);

/// The events of all experiments.
pub struct Outbox {
    /// The live experiments, even while their arms pause: users of other gates still report outcomes here.
    pub experiments: ArcSwap<Vec<Arc<Live>>>,
    /// The experiments that have ended since the tallies were last taken, latest first. At most [`MAX_LIVE`] are kept.
    ended: Mutex<Vec<Arc<Live>>>,
    /// True until the node has sent the experiments. No outcome can be recorded before.
    pub awaits_node: AtomicBool,
    /// Its messages are [`EventBatch`]es.
    pub spool: Spool,
    /// Makes the last write of a process wait for one that is under way.
    writing: Mutex<()>,
}

impl Outbox {
    /// Starts the task that writes events below a state directory.
    pub fn start(state_dir: &Path, has_node: bool) -> Arc<Self> {
        let outbox = Arc::new(Self {
            experiments: ArcSwap::default(),
            ended: Mutex::default(),
            awaits_node: has_node.into(),
            spool: Spool::new(state_dir.join(SPOOL_DIRECTORY)),
            writing: Mutex::default(),
        });
        let shared = outbox.clone();
        tokio::spawn(async move {
            loop {
                sleep(FLUSH_PERIOD).await;
                shared.flush().await;
            }
        });
        outbox
    }

    /// Keeps the counts and events of the experiments among `before` that have ended, for their last look.
    pub async fn keep_ended(self: &Arc<Self>, before: &[Arc<Live>]) {
        let live = self.experiments.load_full();
        let has_ended = |old: &&Arc<Live>| live.iter().all(|new| new.record.id != old.record.id);
        let ending = Vec::from_iter(before.iter().filter(has_ended).cloned());
        {
            let mut ended = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
            ended.splice(..0, ending.clone());
            ended.truncate(MAX_LIVE);
        }
        if ending.iter().any(|live| live.users.is_some()) {
            let outbox = self.clone();
            // A stalled disk must not delay the next change of the arms.
            let _ = timeout(FLUSH_PERIOD, in_background(move || outbox.write(&ending))).await;
        }
    }

    /// Takes the counts of all experiments since the last call.
    pub fn take_tallies(&self) -> Vec<(TallyKey, Tally)> {
        let mut all = mem::take(&mut *self.ended.lock().unwrap_or_else(PoisonError::into_inner));
        all.extend_from_slice(&self.experiments.load());
        all.iter().filter_map(|live| live.take_tally()).collect()
    }

    /// Records an outcome in all experiments that have its event, and in which the user takes part.
    pub fn track(&self, event: &str, user: &str, amount: f64) {
        for live in self.experiments.load().iter() {
            if let Some(users) = &live.users
                && let Some(user) = live.assign(user)
                && !user.is_listed
            {
                users.track(&live.record, user, event, amount);
            }
        }
    }

    /// Returns true if a live experiment has metrics.
    pub fn is_in_use(&self) -> bool {
        self.experiments
            .load()
            .iter()
            .any(|live| live.users.is_some())
    }

    /// Moves all events to the spool, as far as it has room.
    pub async fn flush(self: &Arc<Self>) {
        if self.is_in_use() {
            let outbox = self.clone();
            in_background(move || outbox.write(&outbox.experiments.load_full())).await;
        }
    }

    fn write(&self, experiments: &[Arc<Live>]) {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        for live in experiments {
            let Some(users) = live
                .users
                .as_ref()
                .filter(|users| !users.unsent().is_empty())
            else {
                continue;
            };
            let take = || users.unsent().take(fastrand::u64(..));
            while self.spool.has_room()
                && let Some((batch, has_more)) = take()
            {
                self.spool.push(&EventBatch {
                    experiment: live.record.id.0,
                    ..batch.into()
                });
                if !has_more {
                    break;
                }
            }
        }
    }
}
