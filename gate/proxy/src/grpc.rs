//! The statuses of gRPC with which the gate ends calls, and those that count against an endpoint.

use h2::Reason;
use http::{HeaderMap, HeaderName};

use crate::cause::Cause;

pub(crate) const STATUS: HeaderName = HeaderName::from_static("grpc-status");
const MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

const CANCELLED: u16 = 1;
pub(crate) const UNKNOWN: u16 = 2;
const DEADLINE_EXCEEDED: u16 = 4;
const RESOURCE_EXHAUSTED: u16 = 8;
const INTERNAL: u16 = 13;
const UNAVAILABLE: u16 = 14;
const DATA_LOSS: u16 = 15;

/// Returns the fields that end a call.
pub(crate) fn status(code: u16, message: &str) -> HeaderMap {
    let mut fields = HeaderMap::from_iter([(STATUS, code.into())]);
    fields.extend(message.parse().map(|text| (MESSAGE, text)));
    fields
}

/// Returns the fields that end a call early. `reset` is the service's code, if it has sent one.
pub(crate) fn early_status(cause: Cause, reset: Option<Reason>) -> HeaderMap {
    let code = match (cause, reset) {
        (Cause::BodyTooLarge, _) | (_, Some(Reason::ENHANCE_YOUR_CALM)) => RESOURCE_EXHAUSTED,
        (Cause::Cancelled, _) | (_, Some(Reason::CANCEL)) => CANCELLED,
        (Cause::ClientStalled | Cause::ServiceStalled | Cause::Idle, _) => DEADLINE_EXCEEDED,
        (Cause::Broken | Cause::Evicted | Cause::Stopped, None | Some(Reason::NO_ERROR)) => {
            UNAVAILABLE
        }
        _ => INTERNAL,
    };
    status(
        code,
        &format!("the gate ended the call: {}", cause.reason().label()),
    )
}

/// Returns true if a head or trailers report a failure of the endpoint.
///
/// Any client can cause the other errors: `INTERNAL` or `UNKNOWN` with a malformed message,
/// `UNIMPLEMENTED` with a wrong method, and `DEADLINE_EXCEEDED` with a short deadline.
pub(crate) fn blames_endpoint(fields: &HeaderMap) -> bool {
    let code = fields
        .get(STATUS)
        .and_then(|code| code.to_str().ok()?.parse().ok());
    matches!(code, Some(UNAVAILABLE | DATA_LOSS))
}
