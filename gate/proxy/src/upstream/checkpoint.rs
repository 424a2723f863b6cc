//! The approval of each part of an upload by its request, which runs in another task.

use bytes::Bytes;
use futures::{FutureExt as _, future::LocalBoxFuture};
use tokio::sync::{mpsc, oneshot};

use super::upload::UploadError;

/// The upload's side. All parts pass once the receiver of the [`Part`]s is dropped.
pub(crate) struct Checkpoint(mpsc::Sender<Part>);

/// A part of a body that waits at a checkpoint. Dropping it lets it pass.
pub(crate) struct Part {
    pub(crate) bytes: Bytes,
    /// The length of the body up to the end of this part.
    pub(crate) total_bytes: u64,
    refusal: oneshot::Sender<UploadError>,
}

impl Checkpoint {
    pub(crate) fn new() -> (Self, mpsc::Receiver<Part>) {
        // An upload reads nothing while a part waits.
        let (sender, parts) = mpsc::channel(1);
        (Self(sender), parts)
    }

    /// Returns the wait for the decision about a part; `None` if it needs none.
    pub(super) fn submit(
        &self,
        bytes: Bytes,
        total_bytes: u64,
    ) -> Option<LocalBoxFuture<'static, Result<(), UploadError>>> {
        let (refusal, decision) = oneshot::channel();
        self.0
            .try_send(Part {
                bytes,
                total_bytes,
                refusal,
            })
            .ok()?;
        Some(
            decision
                .map(|refusal| refusal.map_or(Ok(()), Err))
                .boxed_local(),
        )
    }
}

impl Part {
    /// Breaks the upload off before this part.
    pub(crate) fn refuse(self) {
        let _ = self.refusal.send(UploadError::TooLarge);
    }
}
