//! The thread that keeps the counters of a gate alone.
//!
//! Each process writes the counters that it owns to a file of its own. A process that owns all partitions takes in
//! the files of those that have ended, and then deletes them.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Weak, mpsc},
    thread,
    time::Duration,
};

use tokio::sync::oneshot;
use tracing::{info, warn};
use weir_model::partition::StoreId;

use super::{
    format,
    store::{Store, identities, open_locked, path_of, read_all},
};
use crate::counting::peers::hub::{Hub, now};

/// The pause between two writes. With a slow write, a killed gate still loses less than a second.
const PERIOD: Duration = Duration::from_millis(250);
/// Maximum number of keys that are read from the engine at once, so that requests wait for about a millisecond.
const MAX_KEYS_AT_ONCE: usize = 4_096;

/// The handle of the thread. The thread ends with it.
pub(crate) struct Keeper(mpsc::SyncSender<oneshot::Sender<()>>);

struct Files {
    directory: PathBuf,
    store: Store,
    /// The locked files of ended processes, from the time when the engine has their counters until they are written.
    absorbed: Vec<(PathBuf, File)>,
    /// True while writes fail; `None` before the first one.
    is_failing: Option<bool>,
}

impl Keeper {
    /// Gives the counters of ended processes to the engine, and starts the thread.
    pub(crate) fn start(directory: &Path, id: StoreId, hub: &Arc<Hub>) -> Self {
        let mut files = Files {
            directory: directory.to_owned(),
            store: Store::new(directory, id),
            absorbed: Vec::new(),
            is_failing: None,
        };
        hub.with_engine(|engine, _| engine.mark_all_changed());
        files.absorb(hub);
        let (finish, finishing) = mpsc::sync_channel(1);
        let hub = Arc::downgrade(hub);
        thread::spawn(move || files.run(&hub, &finishing));
        Self(finish)
    }

    /// Writes the last changes, and leaves the file to the next process.
    pub(crate) async fn finish(&self) {
        let (done, is_done) = oneshot::channel();
        let _ = self.0.try_send(done);
        let _ = is_done.await;
    }
}

impl Files {
    fn run(
        mut self,
        hub: &Weak<Hub>,
        finishing: &mpsc::Receiver<oneshot::Sender<()>>,
    ) -> Option<()> {
        loop {
            self.save(&*hub.upgrade()?);
            let finish = finishing.recv_timeout(PERIOD);
            let hub = hub.upgrade()?;
            if let Ok(done) = finish {
                self.save(&hub);
                drop(self);
                return done.send(()).ok();
            }
            self.absorb(&hub);
        }
    }

    /// Raises the engine's counters to those in the files that no process has locked.
    fn absorb(&mut self, hub: &Hub) {
        let mut others = identities(&self.directory).unwrap_or_default();
        others.retain(|&id| id != self.store.id);
        if others.is_empty() || !hub.with_engine(|engine, now| engine.owns_all(now)) {
            return;
        }
        for path in others.into_iter().map(|id| path_of(&self.directory, id)) {
            // A file that cannot be read stays for a later attempt.
            if let Ok(Some(file)) = open_locked(&path)
                && let Ok(bytes) = read_all(&file)
            {
                let content = format::read(&bytes, now().unix);
                let mut chunks = content.records.chunks(MAX_KEYS_AT_ONCE);
                if !chunks.all(|chunk| hub.with_engine(|engine, now| engine.restore(chunk, now))) {
                    return;
                }
                if let Some(damage) = content.damage {
                    warn!(file = %path.display(), "using only a part of the counters: {damage}");
                }
                self.absorbed.push((path, file));
            }
        }
    }

    /// Writes the changes, and logs when that begins or ceases to fail.
    fn save(&mut self, hub: &Hub) {
        let written = self.write_changes(hub);
        let directory = self.directory.display();
        match (self.is_failing.replace(written.is_err()), written) {
            (Some(false), Ok(())) | (Some(true), Err(_)) => {}
            (_, Ok(())) => info!(%directory, "keeping the counters on disk"),
            (_, Err(error)) => {
                warn!(%directory, %error, "cannot write the counters; counting in memory, so a restart loses them");
            }
        }
    }

    fn write_changes(&mut self, hub: &Hub) -> io::Result<()> {
        if self.is_failing != Some(false) {
            // Requests should not wait for a copy of all counters that cannot be written.
            self.store.write(&[], now().unix)?;
        }
        let mut keys = hub.with_engine(|engine, _| engine.take_changed_keys());
        keys.sort_unstable();
        keys.dedup();
        let mut records = Vec::with_capacity(keys.len());
        for chunk in keys.chunks(MAX_KEYS_AT_ONCE) {
            hub.with_engine(|engine, now| records.extend(engine.records_of(chunk, now)));
        }
        if !records.is_empty() {
            let written = self.store.write(&records, now().unix);
            written.inspect_err(|_| hub.with_engine(|engine, _| engine.mark_all_changed()))?;
        }
        // Counters that have moved to another process meanwhile are not in this write.
        let is_complete =
            !self.absorbed.is_empty() && hub.with_engine(|engine, now| engine.owns_all(now));
        for (path, _locked) in self.absorbed.drain(..).filter(|_| is_complete) {
            let _ = fs::remove_file(path);
        }
        Ok(())
    }
}
