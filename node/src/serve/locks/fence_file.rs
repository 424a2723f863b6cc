//! The highest fence that this host has given out, in its state directory.

use std::{fs, io::ErrorKind, path::Path, time::Duration};

use tokio::{sync::watch, task::spawn_blocking, time::sleep};
use tracing::warn;

const FILE: &str = "fence";
/// The shortest time between two writes. Holders do not wait for them.
const PAUSE: Duration = Duration::from_secs(1);

/// Returns the saved fence, or zero, and saves each later one that is sent.
#[must_use]
pub fn keep_highest_fence(state_dir: &Path) -> watch::Sender<u64> {
    let path = state_dir.join(FILE);
    let saved = match fs::read_to_string(&path) {
        Ok(text) => text
            .trim()
            .parse::<i64>()
            .map_err(|error| error.to_string()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
        Err(error) => Err(error.to_string()),
    };
    let saved =
        saved.inspect_err(|error| warn!(error, path = %path.display(), "ignoring the file"));
    let (sender, mut fences) = watch::channel(saved.unwrap_or(0).try_into().unwrap_or(0));
    tokio::spawn(async move {
        let mut has_failed = false;
        while fences.changed().await.is_ok() {
            let (text, file) = (format!("{}\n", *fences.borrow_and_update()), path.clone());
            let saved = spawn_blocking(move || weir_durable::replace(&file, text.as_bytes())).await;
            let saved = saved.unwrap_or_else(|error| Err(error.into()));
            if let Err(error) = &saved {
                if !has_failed {
                    warn!(%error, path = %path.display(), "cannot save the highest fence; will retry");
                }
                fences.mark_changed();
            }
            has_failed = saved.is_err();
            sleep(PAUSE).await;
        }
    });
    sender
}
