//! The meaning of an answer for the throttle.

use http::{HeaderMap, StatusCode};
use weir_gate_core::throttle::Completion;

/// Returns the outcome for the head of an answer.
///
/// Errors are often much faster than real work, so they are no sample of the latency.
#[must_use]
pub fn completion_of(status: StatusCode, headers: &HeaderMap) -> Completion {
    // A gRPC call that fails before its first message has the status in its head.
    let grpc_status = headers.get("grpc-status").map(|value| value.as_bytes());
    match (status.as_u16(), grpc_status) {
        // DEADLINE_EXCEEDED and UNAVAILABLE.
        (503 | 504, _) | (_, Some(b"4" | b"14")) => Completion::Overloaded,
        (..400, None | Some(b"0")) => Completion::Answered,
        _ => Completion::Failed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_work_is_a_sample_and_only_overload_is_a_signal() {
        for (status, grpc_status, expected) in [
            (200, None, Completion::Answered),
            (304, None, Completion::Answered),
            (200, Some(0), Completion::Answered),
            (404, None, Completion::Failed),
            (429, None, Completion::Failed),
            (500, None, Completion::Failed),
            (200, Some(5), Completion::Failed),
            (503, None, Completion::Overloaded),
            (504, None, Completion::Overloaded),
            (200, Some(14), Completion::Overloaded),
        ] {
            let name = http::HeaderName::from_static("grpc-status");
            let headers = HeaderMap::from_iter(grpc_status.map(|code: u16| (name, code.into())));
            let status = StatusCode::from_u16(status).unwrap();
            assert_eq!(
                completion_of(status, &headers),
                expected,
                "{status} {headers:?}"
            );
        }
    }
}
