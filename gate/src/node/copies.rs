//! Copies of the node's messages on disk, for a gate that starts while the node does not run.

use std::{io, path::PathBuf, time::Duration};

use prost::Message;
use tokio::{sync::watch, task::spawn_blocking, time::sleep};
use tracing::{info, warn};

/// The pause before a failed write is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Writes each new value to a file, until the sender is gone. A failed write is repeated with the latest value,
/// since the old file may have a key that is revoked. `what` names the content in the log.
pub(super) async fn save_each(
    mut values: watch::Receiver<impl Message>,
    file: PathBuf,
    what: &str,
) {
    let mut has_failed = false;
    while values.changed().await.is_ok() {
        let bytes = values.borrow_and_update().encode_to_vec();
        let saved = save(file.clone(), bytes).await;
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

async fn save(file: PathBuf, bytes: Vec<u8>) -> io::Result<()> {
    spawn_blocking(move || weir_durable::replace(&file, &bytes)).await?
}
