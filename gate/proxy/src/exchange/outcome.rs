//! The meaning of an answer for experiments.

use std::time::Duration;

use http::HeaderMap;
use weir_admission::Reason;
use weir_experiment::Outcome;

use crate::{figures::Disposition, grpc};

/// Returns the outcome at the head of an answer. A client that has left before it counts as a reset.
pub(super) fn of(
    status: u16,
    verdict: Disposition,
    headers: &HeaderMap,
    waited: Duration,
) -> Outcome {
    let is_refused = matches!(verdict, Disposition::Refused(_));
    // A limit may refuse with a status of its own.
    let is_throttled = matches!(
        verdict,
        Disposition::Refused(Reason::OverLimit | Reason::TooManyWaiting)
    );
    let is_error = status >= 500 && !is_throttled
        || matches!(verdict, Disposition::Failed(_))
        || has_grpc_error(headers);
    Outcome {
        is_error,
        is_throttled,
        is_good: !is_refused && !is_error,
        // Refusals are fast, and would make a stricter arm look faster.
        latency: (!is_refused).then_some(waited),
        ..Outcome::default()
    }
}

/// Returns true if a head or trailers have a status of gRPC that stands for 5xx.
pub(super) fn has_grpc_error(headers: &HeaderMap) -> bool {
    // UNKNOWN, DEADLINE_EXCEEDED, UNIMPLEMENTED, INTERNAL, UNAVAILABLE and DATA_LOSS.
    let errors = ["2", "4", "12", "13", "14", "15"];
    let status = headers.get(&grpc::STATUS);
    status.is_some_and(|status| errors.iter().any(|error| status == error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_answer_counts_for_its_metrics() {
        use Disposition::{Admitted, Failed, Refused};
        for (status, verdict, grpc_status, expected) in [
            (200, Admitted, None, "good latency"),
            (404, Admitted, None, "good latency"),
            (429, Admitted, None, "good latency"),
            (500, Admitted, None, "error latency"),
            (200, Admitted, Some(0), "good latency"),
            (200, Admitted, Some(5), "good latency"),
            (200, Admitted, Some(14), "error latency"),
            (429, Refused(Reason::OverLimit), None, "throttled"),
            (429, Refused(Reason::OverLimit), Some(8), "throttled"),
            (503, Refused(Reason::OverLimit), None, "throttled"),
            (401, Refused(Reason::NoCredential), None, ""),
            (503, Refused(Reason::NoEndpoint), None, "error"),
            (502, Failed(Reason::Broken), None, "error latency"),
            (504, Failed(Reason::Timeout), None, "error latency"),
            (499, Failed(Reason::Cancelled), None, "error latency"),
        ] {
            let name = grpc::STATUS;
            let headers = HeaderMap::from_iter(grpc_status.map(|code: u16| (name, code.into())));
            let outcome = of(status, verdict, &headers, Duration::ZERO);
            let found = [
                outcome.is_good.then_some("good"),
                outcome.is_error.then_some("error"),
                outcome.is_throttled.then_some("throttled"),
                outcome.latency.map(|_| "latency"),
            ];
            let found: Vec<_> = found.into_iter().flatten().collect();
            assert_eq!(
                found.join(" "),
                expected,
                "{status} {verdict:?} {headers:?}"
            );
        }
    }
}
