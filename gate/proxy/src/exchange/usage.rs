//! The meaning of a response for the usage records.

use http::HeaderMap;

use super::head::is_grpc;
use crate::{cause::Cause, grpc};

/// The status of gRPC in a response so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GrpcStatus {
    /// The response is not in gRPC.
    Absent,
    Awaited,
    Ok,
    Error,
}

impl GrpcStatus {
    /// Reads the head or the trailers of a response. The request's content type does not decide, since a client could
    /// then keep its ordinary requests off the invoice.
    pub(super) fn read(&mut self, fields: &HeaderMap) {
        match fields.get(grpc::STATUS) {
            Some(status) if status == "0" => *self = Self::Ok,
            Some(_) => *self = Self::Error,
            None if is_grpc(fields) => *self = Self::Awaited,
            None => {}
        }
    }
}

/// The sum in which a request counts, beside `requests`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Completion {
    Succeeded,
    Abandoned,
    Neither,
}

impl Completion {
    /// Returns that of a response whose head has arrived. `cause` is that of an early end.
    #[inline]
    pub(super) const fn of_response(status: u16, grpc: GrpcStatus, cause: Option<Cause>) -> Self {
        match (status, grpc, cause) {
            (_, _, Some(Cause::Broken | Cause::ServiceStalled)) => Self::Neither,
            (200..400, GrpcStatus::Absent | GrpcStatus::Ok, _) => Self::Succeeded,
            (_, _, None | Some(Cause::Idle | Cause::Stopped)) => Self::Neither,
            (200, GrpcStatus::Awaited, _) => Self::Abandoned,
            _ => Self::Neither,
        }
    }
}
