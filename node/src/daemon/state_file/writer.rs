//! Writes of the state file for which the daemon's loop waits only briefly.
//!
//! A sync may hang. The loop has to go on then, or the host loses its session, and a leader its whole fleet.

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc,
        mpsc::{self, Receiver, RecvTimeoutError},
    },
    thread,
    time::Duration,
};

use weir_system::durable;

/// The time for which the loop waits for a write.
const PATIENCE: Duration = Duration::from_millis(300);
/// The time for a write that must succeed, on a disk that has proved slow and not hanging.
const LONG_PATIENCE: Duration = Duration::from_secs(2);

/// The purpose of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The content stays due, so a late success counts at the next attempt.
    Record,
    /// The caller drops the content unless it is written in time.
    Decision,
    /// The content only takes its space, beside the file.
    Reservation,
}

type Write = fn(&Job) -> io::Result<()>;

#[derive(Debug)]
struct Job {
    path: PathBuf,
    bytes: Vec<u8>,
    purpose: Purpose,
}

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Writer {
    path: PathBuf,
    write: Write,
    /// False while the caller writes by itself, and waits for as long as that takes.
    is_detached: bool,
    /// The write that was not done in time.
    overdue: Option<(Arc<Job>, Receiver<io::Result<()>>)>,
    /// True if the latest write that has ended took longer than [`PATIENCE`].
    is_slow: bool,
}

impl Writer {
    pub(super) fn new(path: PathBuf) -> Self {
        Self {
            path,
            write,
            is_detached: false,
            overdue: None,
            is_slow: false,
        }
    }

    /// Writes in other threads from now on. Call it after the privileges are dropped.
    pub(super) const fn detach(&mut self) {
        self.is_detached = true;
    }

    /// Waits for an overdue write, before the daemon ends.
    pub(super) fn settle(&mut self) {
        let ended = self
            .overdue
            .as_ref()
            .map(|(_, result)| result.recv_timeout(LONG_PATIENCE));
        if matches!(ended, Some(Ok(_))) {
            (self.overdue, self.is_slow) = (None, true);
        }
    }

    /// Replaces the whole file, so that a crash leaves either the old or the new one. After an error it may have
    /// either.
    pub(super) fn write(&mut self, bytes: Vec<u8>, purpose: Purpose) -> io::Result<()> {
        let job = Arc::new(Job {
            path: self.path.clone(),
            bytes,
            purpose,
        });
        if !self.is_detached {
            return (self.write)(&job);
        }
        if let Some((earlier, result)) = &self.overdue {
            let is_written = wait(result, Duration::ZERO).ok_or_else(too_slow)?.is_ok();
            let is_same = earlier.bytes == job.bytes
                && (earlier.purpose != Purpose::Reservation || purpose == Purpose::Reservation);
            (self.overdue, self.is_slow) = (None, true);
            if is_written && is_same {
                return Ok(());
            }
        }
        let (sender, result) = mpsc::channel();
        let (write, running) = (self.write, Arc::clone(&job));
        thread::Builder::new()
            .name("state-file".to_owned())
            .spawn(move || sender.send(write(&running)))?;
        if let Some(written) = wait(&result, PATIENCE) {
            self.is_slow = false;
            return written;
        }
        if self.is_slow
            && purpose != Purpose::Record
            && let Some(written) = wait(&result, LONG_PATIENCE)
        {
            return written;
        }
        self.overdue = Some((job, result));
        Err(too_slow())
    }
}

fn wait(result: &Receiver<io::Result<()>>, time: Duration) -> Option<io::Result<()>> {
    match result.recv_timeout(time) {
        Ok(written) => Some(written),
        Err(RecvTimeoutError::Timeout) => None,
        Err(RecvTimeoutError::Disconnected) => {
            Some(Err(io::Error::other("the writing thread has failed")))
        }
    }
}

fn too_slow() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the disk is slow or hangs")
}

/// Writes the new file beside the old one, where an existing file keeps its reserved space.
fn write(job: &Job) -> io::Result<()> {
    let next = job.path.with_extension("json.next");
    durable::write_aside(&next, &job.bytes)?;
    match job.purpose {
        Purpose::Reservation => Ok(()),
        Purpose::Record | Purpose::Decision => durable::put_in_place(&next, &job.path),
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, sync::Mutex};

    use super::*;

    #[test]
    fn a_hanging_write_fails_without_a_second_thread_and_counts_once_it_has_ended() {
        static DISK: Mutex<u32> = Mutex::new(0);
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.json");
        let mut writer = Writer::new(path.clone());
        writer.write = |job| {
            *DISK.lock().unwrap() += 1;
            write(job)
        };
        writer.detach();

        let hang = DISK.lock().unwrap();
        for purpose in [Purpose::Record, Purpose::Decision, Purpose::Reservation] {
            let error = writer.write(b"first".to_vec(), purpose).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        }
        drop(hang);
        while writer.write(b"first".to_vec(), Purpose::Record).is_err() {
            thread::yield_now();
        }

        assert_eq!(fs::read(path).unwrap(), b"first");
        assert_eq!(*DISK.lock().unwrap(), 1);
    }
}
