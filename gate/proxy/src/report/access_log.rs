//! The access log. Workers collect lines, and one thread writes them, so a slow or full disk delays
//! no request.

use std::{
    cell::RefCell,
    path::Path,
    sync::{
        Arc,
        atomic::Ordering::Relaxed,
        mpsc::{self, Receiver, SyncSender, TrySendError},
    },
    thread,
};

use tokio::sync::oneshot;
use tracing::{error, info};
use weir_system::log_file::LogFile;

use super::line::Line;
use crate::{figures::GateFigures, settings::StartError};

/// The size from which a worker passes its lines on before its next sweep.
const BATCH_BYTES: usize = 64 << 10;
/// Maximum number of batches that wait for the disk. Further ones are lost, and counted.
const MAX_QUEUED_BATCHES: usize = 128;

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
        let file = match LogFile::open(&path) {
            Ok(file) => file,
            Err(source) => return Err(StartError::AccessLog { path, source }),
        };
        let (batches, queue) = mpsc::sync_channel(MAX_QUEUED_BATCHES);
        let (running, ended) = oneshot::channel();
        let writer = Writer {
            file,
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
            // The next batch will probably fill too, and growing would copy it several times.
            self.lines
                .borrow_mut()
                .reserve_exact(BATCH_BYTES + BATCH_BYTES / 16);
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
    file: LogFile,
    figures: Arc<GateFigures>,
}

impl Writer {
    fn run(mut self, queue: &Receiver<Vec<u8>>) {
        let mut is_failing = false;
        for batch in queue {
            // The old file is better than none, since these lines cannot wait.
            let _ = self.file.follow_rotation();
            let mut rest = &batch[..];
            let written = self.file.write(&mut rest);
            count_lost(&self.figures, rest);
            let file = self.file.path.display();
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
}

fn count_lost(figures: &GateFigures, lines: &[u8]) {
    let count = lines.iter().filter(|&&byte| byte == b'\n').count();
    figures.lost_lines.fetch_add(count as u64, Relaxed);
}
