//! A file with the latest value of a channel.

use std::{io, path::PathBuf, time::Duration};

use tokio::{sync::watch, task::spawn_blocking, time::sleep};
use tracing::{info, warn};

/// The pause before a failed write is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Writes each new value to a file, until the sender is gone. A failed write is repeated with the latest value,
/// since the old file may have a key that is revoked. `what` names the content in the log.
pub async fn save_each<T: Clone + Send + Sync + 'static>(
    mut values: watch::Receiver<T>,
    encode: fn(&T) -> io::Result<Vec<u8>>,
    file: PathBuf,
    what: &str,
) {
    let mut has_failed = false;
    while values.changed().await.is_ok() {
        let (value, path) = (values.borrow_and_update().clone(), file.clone());
        let saved = spawn_blocking(move || crate::replace(&path, &encode(&value)?)).await;
        let saved = saved.unwrap_or_else(|error| Err(error.into()));
        let file = file.display();
        match &saved {
            Ok(()) if has_failed => info!(%file, "saved {what} for the next start"),
            Err(error) if !has_failed => {
                warn!(%error, %file, "cannot save {what} for the next start; will retry");
            }
            _ => {}
        }
        has_failed = saved.is_err();
        if has_failed {
            sleep(RETRY_PAUSE).await;
            values.mark_changed();
        }
    }
}
