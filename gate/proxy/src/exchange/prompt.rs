//! The count of a prompt whose length is unknown when its request is admitted.

use std::pin::pin;

use http::Response;
use weir_admission::Pass;

use super::{answer::Content, call::Call, refusal::ErrorResponse};
use crate::upstream::checkpoint::Checkpoint;

/// Runs a call, and charges each part of its body before the service gets it.
///
/// A single charge at the end would be too late: some services begin to work as soon as the JSON is complete.
pub(super) async fn charge_during(
    call: &mut Call<'_>,
    pass: &mut Pass,
) -> Result<Response<Content>, ErrorResponse> {
    let (checkpoint, mut parts) = Checkpoint::new();
    call.upload.set_checkpoint(checkpoint);
    let mut running = pin!(call.run());
    let mut forwarded = Forwarded::Nothing;
    loop {
        let part = tokio::select! {
            result = &mut running => return result,
            Some(part) = parts.recv() => part,
        };
        let is_refundable = forwarded != Forwarded::Complete;
        if let Err(refusal) = pass.charge_prompt(part.total_bytes, is_refundable).await {
            part.refuse();
            let mut refusal = ErrorResponse::from(refusal);
            refusal.is_after_request = !is_refundable;
            return Err(refusal);
        }
        forwarded = part
            .bytes
            .iter()
            .fold(forwarded, |state, &byte| state.after(byte));
    }
}

/// The part of a body that the service has. It can begin to work once a JSON object is complete.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Forwarded {
    /// No object has begun.
    Nothing,
    /// The end lies in this number of objects, and outside a string.
    Object(u64),
    String(u64),
    Escape(u64),
    Complete,
}

impl Forwarded {
    const fn after(self, byte: u8) -> Self {
        match (self, byte) {
            (Self::Nothing, b'{') => Self::Object(1),
            (Self::Object(1), b'}') => Self::Complete,
            (Self::Object(depth), b'{') => Self::Object(depth + 1),
            (Self::Object(depth), b'}') => Self::Object(depth - 1),
            (Self::Object(depth), b'"') | (Self::Escape(depth), _) => Self::String(depth),
            (Self::String(depth), b'"') => Self::Object(depth),
            (Self::String(depth), b'\\') => Self::Escape(depth),
            _ => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_object_is_complete_from_its_last_byte_on() {
        for seed in 0..500 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut text = || {
                String::from_iter((0..4).filter_map(|_| random.choice(['{', '}', '"', '\\', 'ä'])))
            };
            let object = json!({ text(): [{ text(): text() }, {}], text(): text() });
            let body = format!("[{object}{}", text());
            let states = body.bytes().scan(Forwarded::Nothing, |state, byte| {
                *state = state.after(byte);
                Some(*state == Forwarded::Complete)
            });
            let last = object.to_string().len();
            assert!(
                states.eq((0..body.len()).map(|at| at >= last)),
                "seed {seed}: {body}"
            );
        }
    }
}
