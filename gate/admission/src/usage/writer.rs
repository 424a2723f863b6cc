//! Appends lines to the file until that succeeds. Meanwhile they wait in memory.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
        mpsc,
    },
    thread,
    time::Duration,
};

use tokio::sync::Notify;
use tracing::{error, info};
use weir_system::log_file::LogFile;

/// Maximum size of the lines that wait for the disk. Further ones are lost, and their requests are counted.
const MAX_WAITING_BYTES: usize = 64_000_000;

/// The pause after a failed write.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The state of the lines that are not on the disk yet.
#[derive(Default)]
pub(super) struct Backlog {
    pub(super) bytes: AtomicUsize,
    pub(super) lost_requests: AtomicU64,
    /// Notified when the [`Writer`] is dropped, and all its lines are written.
    pub(super) has_ended: Notify,
}

/// The handle to the thread that writes.
pub(super) struct Writer {
    batches: mpsc::Sender<Box<[u8]>>,
    pub(super) backlog: Arc<Backlog>,
}

impl Writer {
    pub(super) fn start(mut file: LogFile) -> io::Result<Self> {
        let (batches, queue) = mpsc::channel();
        let writer = Self {
            batches,
            backlog: Arc::default(),
        };
        let backlog = writer.backlog.clone();
        thread::Builder::new()
            .name("usage-log".into())
            .spawn(move || {
                for lines in queue {
                    persist(&mut file, &lines);
                    backlog.bytes.fetch_sub(lines.len(), Relaxed);
                }
                backlog.has_ended.notify_one();
            })?;
        Ok(writer)
    }

    /// Queues whole lines, which stand for a number of `requests`.
    pub(super) fn append(&self, lines: &[u8], requests: u64) {
        if self.backlog.bytes.load(Relaxed) + lines.len() > MAX_WAITING_BYTES {
            error!(requests, "no room for further usage records; they are lost");
            self.backlog.lost_requests.fetch_add(requests, Relaxed);
            return;
        }
        self.backlog.bytes.fetch_add(lines.len(), Relaxed);
        // The thread runs for as long as this handle exists.
        let _ = self.batches.send(lines.into());
    }
}

fn persist(file: &mut LogFile, mut lines: &[u8]) {
    let Err(error) = attempt(file, &mut lines) else {
        return;
    };
    error!(file = %file.path.display(), %error, "cannot write usage records; they wait in memory");
    while !lines.is_empty() {
        thread::sleep(RETRY_PAUSE);
        let _logged = attempt(file, &mut lines);
    }
    info!(file = %file.path.display(), "writing usage records again");
}

/// Writes `lines`, and leaves in it those that may not be on the disk as a whole. They are repeated with the same ids.
fn attempt(file: &mut LogFile, lines: &mut &[u8]) -> io::Result<()> {
    file.follow_rotation()?;
    file.find_open_line();
    let mut rest = *lines;
    let result = file.write(&mut rest);
    file.sync()?;
    let written = &lines[..lines.len() - rest.len()];
    let whole = written
        .iter()
        .rposition(|&byte| byte == b'\n')
        .map_or(0, |end| end + 1);
    *lines = &lines[whole..];
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_beyond_the_bound_are_counted_as_lost() {
        let writer = Writer::start(LogFile::open("/dev/full".as_ref()).unwrap()).unwrap();
        let lines = vec![b'\n'; MAX_WAITING_BYTES / 4];
        (0..6).for_each(|_| writer.append(&lines, 7));
        assert_eq!(writer.backlog.bytes.load(Relaxed), MAX_WAITING_BYTES);
        assert_eq!(writer.backlog.lost_requests.load(Relaxed), 14);
    }
}
