//! Passes the offenders that gates report to the daemon.
//!
//! A gate parses hostile input, so it cannot choose the time, and drops nothing in a fleet without `drop_for`.

use tonic::{Request, Response, Status};
use weir_proto::{
    MAX_MESSAGE_BYTES,
    gate::v1::{
        self,
        offenders_server::{Offenders, OffendersServer},
    },
};

use crate::{
    requests::DocumentWatch,
    rpc::{DaemonRequest, Offender, RequestSender},
};

/// The gRPC service.
#[derive(Debug)]
pub struct OffendersService {
    document: DocumentWatch,
    request_sender: RequestSender,
}

impl OffendersService {
    /// Creates the server.
    #[must_use]
    pub fn server(document: DocumentWatch, request_sender: RequestSender) -> OffendersServer<Self> {
        OffendersServer::new(Self {
            document,
            request_sender,
        })
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    fn checked(&self, reported: v1::ReportedOffender) -> Option<Offender> {
        let document = self.document.borrow();
        let mut limits = document.as_ref()?.requests.limits.iter();
        Some(Offender {
            address: reported.address.parse().ok()?,
            drop_for: limits
                .find(|limit| limit.name == reported.limit)?
                .drop_for?,
            limit: reported.limit,
        })
    }
}

#[tonic::async_trait]
impl Offenders for OffendersService {
    async fn report(
        &self,
        request: Request<v1::OffenderReport>,
    ) -> Result<Response<v1::OffenderReply>, Status> {
        let reported = request.into_inner().offenders.into_iter();
        let offenders = reported
            .filter_map(|reported| self.checked(reported))
            .collect();
        let sent = self
            .request_sender
            .send(DaemonRequest::Drop(offenders))
            .await;
        sent.map_err(|_| Status::unavailable("the daemon is stopping"))?;
        Ok(Response::new(v1::OffenderReply {}))
    }
}
