//! The meaning of an answer for the throttle.

use http::{HeaderMap, StatusCode};
use weir_gate_core::throttle::Outcome;

/// Returns the outcome for the head of an answer.
///
/// Errors are often much faster than real work, so they are no sample of the latency.
#[must_use]
pub fn outcome_of(status: StatusCode, headers: &HeaderMap) -> Outcome {
    // A gRPC call that fails before its first message has the status in its head.
    let grpc_status = headers.get("grpc-status").map(|value| value.as_bytes());
    match (status.as_u16(), grpc_status) {
        // DEADLINE_EXCEEDED and UNAVAILABLE.
        (503 | 504, _) | (_, Some(b"4" | b"14")) => Outcome::Overloaded,
        (..400, None | Some(b"0")) => Outcome::Answered,
        _ => Outcome::Failed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_work_is_a_sample_and_only_overload_is_a_signal() {
        for (status, grpc_status, expected) in [
            (200, None, Outcome::Answered),
            (304, None, Outcome::Answered),
            (200, Some(0), Outcome::Answered),
            (404, None, Outcome::Failed),
            (429, None, Outcome::Failed),
            (500, None, Outcome::Failed),
            (200, Some(5), Outcome::Failed),
            (503, None, Outcome::Overloaded),
            (504, None, Outcome::Overloaded),
            (200, Some(14), Outcome::Overloaded),
        ] {
            let name = http::HeaderName::from_static("grpc-status");
            let headers = HeaderMap::from_iter(grpc_status.map(|code: u16| (name, code.into())));
            let status = StatusCode::from_u16(status).unwrap();
            assert_eq!(
                outcome_of(status, &headers),
                expected,
                "{status} {headers:?}"
            );
        }
    }
}
