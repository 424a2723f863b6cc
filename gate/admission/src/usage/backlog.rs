//! The lines that are not on the disk yet, and the reason.

use std::{
    collections::VecDeque,
    io::{self, Write},
    path::PathBuf,
    sync::{
        Arc, Condvar, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use tokio::sync::Notify;
use tracing::error;
use weir_model::names::printable_json;

/// Maximum size of the lines that wait for the disk. Further ones are lost, and their requests are counted.
pub(super) const MAX_WAITING_BYTES: usize = 64_000_000;

/// The wait of a line from which a disk without errors is reported as a problem.
const MAX_DELAY: Duration = Duration::from_secs(10);

/// The queue between the collector and the writer. A batch stays in it until all its lines are synced.
#[derive(Default)]
pub(super) struct Backlog {
    pub(super) bytes: AtomicUsize,
    pub(super) lost_requests: AtomicU64,
    /// Notified when the queue is closed, and all its lines are written.
    pub(super) has_ended: Notify,
    file: PathBuf,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    batches: VecDeque<Batch>,
    /// The last error with the first batch.
    error: Option<String>,
    has_tried: bool,
    is_closed: bool,
}

#[derive(Clone)]
struct Batch {
    lines: Arc<[u8]>,
    requests: u64,
    queued: Instant,
}

impl Backlog {
    pub(super) fn new(file: PathBuf) -> Self {
        Self {
            file,
            ..Self::default()
        }
    }

    pub(super) fn push(&self, lines: &[u8], requests: u64) {
        if self.bytes.load(Relaxed) + lines.len() > MAX_WAITING_BYTES {
            error!(requests, "no room for further usage records; they are lost");
            self.lost_requests.fetch_add(requests, Relaxed);
            return;
        }
        self.bytes.fetch_add(lines.len(), Relaxed);
        let batch = Batch {
            lines: lines.into(),
            requests,
            queued: Instant::now(),
        };
        self.lock().batches.push_back(batch);
        self.changed.notify_all();
    }

    pub(super) fn close(&self) {
        self.lock().is_closed = true;
        self.changed.notify_all();
    }

    /// Waits for the lines of the first batch. Returns `None` once the queue is closed and empty.
    pub(super) fn first(&self) -> Option<Arc<[u8]>> {
        let is_idle = |state: &mut State| state.batches.is_empty() && !state.is_closed;
        let state = self.changed.wait_while(self.lock(), is_idle);
        let state = state.unwrap_or_else(PoisonError::into_inner);
        state.batches.front().map(|batch| batch.lines.clone())
    }

    pub(super) fn remove_first(&self) {
        let mut state = self.lock();
        state.error = None;
        if let Some(batch) = state.batches.pop_front() {
            self.bytes.fetch_sub(batch.lines.len(), Relaxed);
        }
    }

    /// Notes that a write has returned, with any result.
    pub(super) fn note_write(&self) {
        self.lock().has_tried = true;
        self.changed.notify_all();
    }

    pub(super) fn note_error(&self, error: &io::Error) {
        self.lock().error = Some(error.to_string());
        self.note_write();
    }

    pub(super) fn wait_for_first_write(&self, timeout: Duration) {
        drop(
            self.changed
                .wait_timeout_while(self.lock(), timeout, |state| !state.has_tried),
        );
    }

    /// Returns the file and the cause, while writes fail or hang.
    pub(super) fn problem(&self, now: Instant) -> Option<String> {
        let state = self.lock();
        let is_late = now >= state.batches.front()?.queued + MAX_DELAY;
        let delay = is_late.then_some("a write hangs");
        let cause = state.error.as_deref().or(delay)?;
        Some(format!("{}: {cause}", self.file.display()))
    }

    /// Returns the number of requests in the waiting lines.
    pub(super) fn requests(&self) -> u64 {
        self.lock().batches.iter().map(|batch| batch.requests).sum()
    }

    /// Prints the waiting lines one by one, so that they stay whole among other output.
    pub(super) fn print(&self, mut output: impl Write) -> io::Result<()> {
        let batches = self.lock().batches.clone();
        for batch in batches {
            for line in String::from_utf8_lossy(&batch.lines).lines() {
                output.write_all(format!("{}\n", printable_json(line)).as_bytes())?;
            }
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_or_a_long_wait_is_a_problem_until_the_lines_are_written() {
        let backlog = Backlog::new("usage.log".into());
        let early = Instant::now();
        backlog.push(b"\n", 1);
        let late = Instant::now() + MAX_DELAY;
        assert_eq!(backlog.problem(early), None);
        assert_eq!(backlog.problem(late).unwrap(), "usage.log: a write hangs");
        backlog.note_error(&io::Error::other("full"));
        assert_eq!(backlog.problem(early).unwrap(), "usage.log: full");
        backlog.remove_first();
        assert_eq!(backlog.problem(late), None);
        backlog.push(b"\n", 1);
        assert_eq!(backlog.problem(early), None);
    }
}
