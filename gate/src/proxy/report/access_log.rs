//! The access log. Workers collect lines, and one thread writes them, so a slow or full disk delays
//! no request.

use std::{
    cell::RefCell,
    fs::{self, File},
    io::{self, Write as _},
    os::{
        fd::AsFd as _,
        unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    },
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::Ordering::Relaxed,
        mpsc::{self, Receiver, SyncSender, TrySendError},
    },
    thread,
};

use tokio::sync::oneshot;
use tracing::{error, info};

use super::{figures::GateFigures, line::Line};
use crate::proxy::settings::StartError;

/// The size from which a worker passes its lines on before its next sweep.
const BATCH_BYTES: usize = 64 << 10;
/// Maximum number of batches that wait for the disk. Further ones are lost, and counted.
const MAX_QUEUED_BATCHES: usize = 128;
/// The log names clients, so other users may not read it.
const FILE_MODE: u32 = 0o640;
const STANDARD_OUTPUT: &str = "-";

/// A worker's handle to the log. Each clone collects its own lines.
#[derive(Clone)]
pub(crate) struct AccessLog {
    lines: RefCell<Vec<u8>>,
    batches: SyncSender<Vec<u8>>,
    figures: Arc<GateFigures>,
}

impl AccessLog {
    /// Opens the file. The receiver fails when all handles are dropped and their lines are written.
    pub(crate) fn open(
        path: &Path,
        figures: Arc<GateFigures>,
    ) -> Result<(Self, oneshot::Receiver<()>), StartError> {
        let path = path.to_owned();
        let file = match open(&path) {
            Ok(file) => file,
            Err(source) => return Err(StartError::AccessLog { path, source }),
        };
        let (batches, queue) = mpsc::sync_channel(MAX_QUEUED_BATCHES);
        let (running, ended) = oneshot::channel();
        let writer = Writer {
            path,
            file,
            is_line_open: false,
            figures: figures.clone(),
        };
        thread::Builder::new()
            .name("access-log".into())
            .spawn(move || {
                let _running = running;
                writer.run(&queue);
            })?;
        let lines = RefCell::default();
        Ok((
            Self {
                lines,
                batches,
                figures,
            },
            ended,
        ))
    }

    pub(crate) fn write(&self, line: &Line) {
        line.append_to(&mut self.lines.borrow_mut());
        if self.lines.borrow().len() >= BATCH_BYTES {
            self.flush();
        }
    }

    /// Passes the collected lines to the writer.
    pub(crate) fn flush(&self) {
        let lines = self.lines.take();
        if !lines.is_empty()
            && let Err(TrySendError::Full(lost)) = self.batches.try_send(lines)
        {
            count_lost(&self.figures, &lost);
        }
    }
}

impl Drop for AccessLog {
    fn drop(&mut self) {
        self.flush();
    }
}

struct Writer {
    path: PathBuf,
    file: File,
    /// True if a failed write has left a part of a line.
    is_line_open: bool,
    figures: Arc<GateFigures>,
}

impl Writer {
    fn run(mut self, queue: &Receiver<Vec<u8>>) {
        let mut is_failing = false;
        for batch in queue {
            self.follow_rotation();
            let mut rest = &batch[..];
            let written = self.write(&mut rest);
            count_lost(&self.figures, rest);
            let file = self.path.display();
            match &written {
                Err(error) if !is_failing => {
                    error!(%file, %error, "cannot write the access log; requests go on without it");
                }
                Ok(()) if is_failing => info!(%file, "writing the access log again"),
                _ => {}
            }
            is_failing = written.is_err();
        }
    }

    /// Writes `rest`, and leaves in it what was not written.
    fn write(&mut self, rest: &mut &[u8]) -> io::Result<()> {
        if self.is_line_open {
            self.file.write_all(b"\n")?;
            self.is_line_open = false;
        }
        while !rest.is_empty() {
            let (written, unwritten) = rest.split_at(self.file.write(rest)?);
            self.is_line_open = *written.last().ok_or(io::ErrorKind::WriteZero)? != b'\n';
            *rest = unwritten;
        }
        Ok(())
    }

    /// Opens the path again if the file was moved or removed.
    fn follow_rotation(&mut self) {
        let identity = |found: io::Result<fs::Metadata>| found.ok().map(|f| (f.dev(), f.ino()));
        if self.path != Path::new(STANDARD_OUTPUT)
            && identity(fs::metadata(&self.path)) != identity(self.file.metadata())
            && let Ok(file) = open(&self.path)
        {
            (self.file, self.is_line_open) = (file, false);
        }
    }
}

fn open(path: &Path) -> io::Result<File> {
    if path == Path::new(STANDARD_OUTPUT) {
        return Ok(io::stdout().as_fd().try_clone_to_owned()?.into());
    }
    File::options()
        .append(true)
        .create(true)
        .mode(FILE_MODE)
        .open(path)
}

fn count_lost(figures: &GateFigures, lines: &[u8]) {
    let count = lines.iter().filter(|&&byte| byte == b'\n').count();
    figures.lost_lines.fetch_add(count as u64, Relaxed);
}
