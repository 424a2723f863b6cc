//! The gRPC service.

use tonic::{Request, Response, Status};
use weir_coord::zookeeper::table::SHARDS;
use weir_proto::regions::v1::{
    self,
    documents_client::DocumentsClient,
    documents_server::{Documents, DocumentsServer},
    latest_reply,
};
use weir_tls::Role;

use super::{
    files::Files,
    progress::state_of,
    sending::{Parts, Sender},
};
use crate::{
    regions::{editions::Subject, world::check_node},
    requests::LocalCopy,
    rpc::{
        RequestSender,
        permission::{check_permission, forwarded_request, is_forwarded},
    },
};

/// The gRPC service.
#[derive(Debug)]
pub(crate) struct DocumentsService(Files);

impl DocumentsService {
    /// Creates the gRPC server.
    pub(crate) fn server(copy: LocalCopy, daemon: RequestSender) -> DocumentsServer<Self> {
        DocumentsServer::new(Self(Files { copy, daemon }))
    }

    fn sender(&self, request: &v1::CopyRequest) -> Result<(Sender, Parts), Status> {
        let subject = subject_from_wire(request.subject())?;
        let expected = subject.document().map_or(SHARDS, |_| 0);
        if request.digests.len() != expected {
            return Err(Status::invalid_argument(format!(
                "digests has {} rows, expected {expected}",
                request.digests.len()
            )));
        }
        Ok(Sender::new(
            self.0.clone(),
            subject,
            request.digests.clone(),
        ))
    }

    async fn latest_here(&self, subject: Subject) -> Result<latest_reply::Result, Status> {
        let review = self.0.copy.editions().review(subject).await?;
        Ok(latest_reply::Result::Edition(state_of(
            subject,
            review.era,
            &review.edition,
        )))
    }

    async fn latest_at(
        &self,
        source: &str,
        request: v1::LatestRequest,
    ) -> Result<latest_reply::Result, Status> {
        let mut client = DocumentsClient::new(self.0.copy.world().channel(source).await?);
        let reply = client
            .latest(forwarded_request(request))
            .await?
            .into_inner();
        reply
            .result
            .ok_or_else(|| Status::failed_precondition(format!("{source} has left the world")))
    }
}

fn subject_from_wire(subject: v1::Subject) -> Result<Subject, Status> {
    let found = Subject::ALL
        .into_iter()
        .find(|one| one.to_wire() == subject);
    found.ok_or_else(|| Status::invalid_argument("subject is missing, or unknown to this release"))
}

#[tonic::async_trait]
impl Documents for DocumentsService {
    type FollowStream = Parts;
    type ReadStream = Parts;

    async fn follow(&self, request: Request<v1::CopyRequest>) -> Result<Response<Parts>, Status> {
        self.0.copy.world().caller(&request)?;
        let (sender, parts) = self.sender(request.get_ref())?;
        sender.spawn(|sender| sender.send_editions(request));
        Ok(Response::new(parts))
    }

    async fn read(&self, request: Request<v1::CopyRequest>) -> Result<Response<Parts>, Status> {
        check_node(&request)?;
        let (sender, parts) = self.sender(request.get_ref())?;
        sender.spawn(Sender::send_once);
        Ok(Response::new(parts))
    }

    async fn latest(
        &self,
        request: Request<v1::LatestRequest>,
    ) -> Result<Response<v1::LatestReply>, Status> {
        check_permission(&request, Role::Read)?;
        let subject = subject_from_wire(request.get_ref().subject())?;
        let stored = self.0.copy.world().stored();
        let Some(state) = stored.as_member() else {
            return Ok(Response::new(v1::LatestReply::default()));
        };
        let latest = match state.is_source() || is_forwarded(&request) {
            true => self.latest_here(subject).await,
            false => {
                self.latest_at(&state.record().source, request.into_inner())
                    .await
            }
        };
        let result = latest
            .unwrap_or_else(|status| latest_reply::Result::Failure(status.message().to_owned()));
        Ok(Response::new(v1::LatestReply {
            result: Some(result),
        }))
    }
}
