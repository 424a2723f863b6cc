//! A file with the latest value of a channel.

use std::{
    fs::File,
    io::{self, BufWriter, Seek as _, Write as _},
    path::PathBuf,
    time::Duration,
};

use tokio::{sync::watch, task::spawn_blocking, time::sleep};
use tracing::{info, warn};

/// The pause before a failed write is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The pause after a write, for each megabyte. A storm of changes to a large file then leaves the disk to others.
const PAUSE_PER_MEGABYTE: Duration = Duration::from_millis(50);

/// Writes each new value to a file, until the sender is gone. A failed write is repeated with the latest value,
/// since the old file may have a key that is revoked. `what` names the content in the log.
pub async fn save_each<T: Clone + Send + Sync + 'static>(
    values: watch::Receiver<T>,
    encode: fn(&T) -> io::Result<Vec<u8>>,
    file: PathBuf,
    what: &str,
) {
    let write = move |value: &T, to: &mut BufWriter<&File>| to.write_all(&encode(value)?);
    stream_each(values, write, file, what).await;
}

/// Like [`save_each`], for content that `write` produces in parts, so that it is never in memory as a whole.
pub async fn stream_each<T: Clone + Send + Sync + 'static>(
    mut values: watch::Receiver<T>,
    write: impl Fn(&T, &mut BufWriter<&File>) -> io::Result<()> + Clone + Send + 'static,
    file: PathBuf,
    what: &str,
) {
    let mut has_failed = false;
    while values.changed().await.is_ok() {
        let (value, path) = (values.borrow_and_update().clone(), file.clone());
        let write = write.clone();
        let saved = spawn_blocking(move || {
            let mut bytes = 0;
            super::replace_by(&path, |file| {
                let mut buffered = BufWriter::new(file);
                write(&value, &mut buffered)?;
                buffered.flush()?;
                bytes = buffered.stream_position()?;
                Ok(())
            })
            .map(|()| bytes)
        })
        .await;
        let saved = saved.unwrap_or_else(|error| Err(error.into()));
        let file = file.display();
        match &saved {
            Ok(_) if has_failed => info!(%file, "saved {what} for the next start"),
            Err(error) if !has_failed => {
                warn!(%error, %file, "cannot save {what} for the next start; will retry");
            }
            _ => {}
        }
        has_failed = saved.is_err();
        if has_failed {
            sleep(RETRY_PAUSE).await;
            values.mark_changed();
        } else if let Ok(megabytes @ 1..) = saved.map(|bytes| bytes >> 20) {
            sleep(PAUSE_PER_MEGABYTE.mul_f64(megabytes as f64)).await;
        }
    }
}
