//! A holder's note about the processes that its command has left behind.
//!
//! The note is a znode of its own, since other clients read the data of a place.

use tokio::sync::watch;
use tracing::debug;
use zookeeper_client::{CreateMode, Error};

use super::{lock::Lock, name::split};
use crate::zookeeper::queue::retried;

/// The longest note, in characters. The rest is left out.
const NOTE_CHARS_MAX: usize = 300;

/// A note, which a task writes, so that no reply to the holder waits for it. Dropping it deletes the znode.
#[derive(Debug)]
pub(super) struct Note(watch::Sender<String>);

impl Note {
    pub(super) fn start(lock: Lock, place: &str) -> Self {
        let (sender, mut texts) = watch::channel(String::new());
        let path = lock.name.note(place);
        tokio::spawn(async move {
            while texts.changed().await.is_ok() {
                let text = texts.borrow_and_update().clone();
                if let Err(error) = retried(|| lock.write_note(&path, &text)).await {
                    debug!(%error, path, "cannot write the note of a lock");
                }
            }
            // Otherwise it ends with the session.
            let _ = retried(|| lock.client.delete(&path, None)).await;
        });
        Self(sender)
    }

    pub(super) fn set(&self, text: &str) {
        let text = String::from_iter(text.chars().take(NOTE_CHARS_MAX));
        if *self.0.borrow() != text {
            self.0.send_replace(text);
        }
    }
}

impl Lock {
    /// Returns the note of a place; empty if it has none.
    pub(super) async fn note(&self, place: &str) -> Result<String, Error> {
        let path = self.name.note(place);
        match retried(|| self.client.get_data(&path)).await {
            Err(Error::NoNode) => Ok(String::new()),
            found => Ok(String::from_utf8_lossy(&found?.0).into_owned()),
        }
    }

    async fn write_note(&self, path: &str, text: &str) -> Result<(), Error> {
        self.make_directory(split(path).0).await?;
        // An existing note may belong to the session of an earlier daemon.
        match self.client.delete(path, None).await {
            Ok(()) | Err(Error::NoNode) => {}
            Err(error) => return Err(error),
        }
        let options = CreateMode::Ephemeral.with_acls(self.acls);
        self.client
            .create(path, text.as_bytes(), &options)
            .await
            .map(drop)
    }
}
