//! The count of a prompt whose length is unknown when its request is admitted.

use std::pin::pin;

use http::Response;

use super::{answer::Content, call::Call, refusal::Refusal};
use crate::{admission::Pass, proxy::upstream::checkpoint::Checkpoint};

/// Runs a call, and charges each part of its body before the service gets it.
///
/// A single charge at the end would be too late: some services begin to work as soon as the JSON is complete.
pub(super) async fn charge_during(
    call: &mut Call<'_>,
    pass: &mut Pass,
) -> Result<Response<Content>, Refusal> {
    let (checkpoint, mut parts) = Checkpoint::new();
    call.upload.set_checkpoint(checkpoint);
    let mut running = pin!(call.run());
    loop {
        let part = tokio::select! {
            result = &mut running => return result,
            Some(part) = parts.recv() => part,
        };
        if let Err(refusal) = pass.charge_prompt(part.total_bytes).await {
            part.refuse();
            return Err(refusal.into());
        }
    }
}
