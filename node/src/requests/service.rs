//! The operators' gRPC service for requests files, API keys and overrides.

use std::vec;

use tonic::{Request, Response, Status, Streaming};
use weir_model::requests::ApiKey;
use weir_proto::{
    MAX_MESSAGE_BYTES,
    admin::v1::{
        self,
        requests_server::{Requests, RequestsServer},
    },
};
use weir_tls::Role;

use super::{copy::LocalCopy, import, versions::status};
use crate::rpc::{
    author::set_author,
    permission::{check_dry_run, check_permission, role_to_apply},
    revisions,
    worker::OnWorker,
};

/// The gRPC service.
#[derive(Debug)]
pub struct RequestsService {
    /// `None` on a host without ZooKeeper.
    copy: Option<LocalCopy>,
}

impl RequestsService {
    /// Creates the gRPC server. Without a copy it refuses all calls.
    #[must_use]
    pub fn server(copy: Option<LocalCopy>) -> OnWorker<RequestsServer<Self>> {
        OnWorker(RequestsServer::new(Self { copy }).max_decoding_message_size(MAX_MESSAGE_BYTES))
    }

    /// Returns the copy, if the caller has the role. Calls have no other way to it.
    fn permitted<T>(&self, request: &Request<T>, role: Role) -> Result<&LocalCopy, Status> {
        check_permission(request, role)?;
        self.copy.as_ref().ok_or_else(|| {
            Status::failed_precondition(
                "this host has no fleet: run the file with `weir gate FILE`, and use `weir key --file FILE` and `weir customer --file FILE`",
            )
        })
    }
}

fn keys_reply(keys: Vec<ApiKey>) -> Response<v1::KeysReply> {
    let keys = keys.into_iter().map(Into::into).collect();
    Response::new(v1::KeysReply { keys })
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Requests for RequestsService {
    type ListOverridesStream =
        tokio_stream::Iter<vec::IntoIter<Result<v1::OverridesReply, Status>>>;

    async fn apply(&self, mut request: Request<v1::ApplyRequest>) -> Answer<v1::ApplyReply> {
        let copy = self.permitted(&request, role_to_apply(request.get_ref()))?;
        check_dry_run(&request)?;
        set_author(&mut request, |message| &mut message.author)?;
        let request = request.into_inner();
        let warnings = copy.check_small_limits(request.document.clone()).await?;
        let mut reply = copy.apply(request).await?;
        reply.warnings.extend(warnings);
        Ok(Response::new(reply))
    }

    async fn confirm(&self, mut request: Request<v1::ConfirmRequest>) -> Answer<v1::ConfirmReply> {
        let copy = self.permitted(&request, Role::Operate)?;
        set_author(&mut request, |message| &mut message.author)?;
        let confirmed = revisions::confirm(&copy.store.requests(), request.into_inner()).await;
        confirmed.map(Response::new).map_err(status)
    }

    async fn rollback(&self, mut request: Request<v1::RollbackRequest>) -> Answer<v1::ApplyReply> {
        let copy = self.permitted(&request, Role::Operate)?;
        set_author(&mut request, |message| &mut message.author)?;
        copy.roll_back(request.into_inner())
            .await
            .map(Response::new)
    }

    async fn history(&self, request: Request<v1::HistoryRequest>) -> Answer<v1::HistoryReply> {
        let copy = self.permitted(&request, Role::Read)?;
        copy.history().await.map(Response::new)
    }

    async fn document(&self, request: Request<v1::DocumentRequest>) -> Answer<v1::DocumentReply> {
        let document = self
            .permitted(&request, Role::Read)?
            .document
            .borrow()
            .clone();
        let reply = document.map(|document| v1::DocumentReply {
            version: document.stored.version.0,
            document: document.stored.text.clone(),
        });
        Ok(Response::new(reply.unwrap_or_default()))
    }

    async fn add_key(&self, mut request: Request<v1::AddKeyRequest>) -> Answer<v1::AddKeyReply> {
        let copy = self.permitted(&request, Role::Operate)?;
        set_author(&mut request, |message| &mut message.author)?;
        copy.add_key(request.into_inner()).await?;
        Ok(Response::new(v1::AddKeyReply {}))
    }

    async fn list_keys(&self, request: Request<v1::ListKeysRequest>) -> Answer<v1::KeysReply> {
        let copy = self.permitted(&request, Role::Read)?;
        copy.list_keys(request.into_inner()).await.map(keys_reply)
    }

    async fn revoke_keys(
        &self,
        mut request: Request<v1::RevokeKeysRequest>,
    ) -> Answer<v1::KeysReply> {
        let copy = self.permitted(&request, Role::Operate)?;
        set_author(&mut request, |message| &mut message.author)?;
        copy.revoke_keys(request.into_inner()).await.map(keys_reply)
    }

    async fn set_overrides(
        &self,
        mut request: Request<v1::SetOverridesRequest>,
    ) -> Answer<v1::OverridesReply> {
        let copy = self.permitted(&request, Role::Operate)?;
        set_author(&mut request, |message| &mut message.author)?;
        copy.set_overrides(request.into_inner())
            .await
            .map(Response::new)
    }

    async fn unset_overrides(
        &self,
        mut request: Request<v1::UnsetOverridesRequest>,
    ) -> Answer<v1::OverridesReply> {
        let copy = self.permitted(&request, Role::Operate)?;
        set_author(&mut request, |message| &mut message.author)?;
        copy.unset_overrides(request.into_inner())
            .await
            .map(Response::new)
    }

    async fn import(
        &self,
        request: Request<Streaming<v1::ImportRequest>>,
    ) -> Answer<v1::ImportReply> {
        let copy = self.permitted(&request, Role::Operate)?;
        let (metadata, extensions, parts) = request.into_parts();
        let mut request = Request::from_parts(metadata, extensions, import::receive(parts).await?);
        set_author(&mut request, |message| &mut message.author)?;
        copy.import(request.into_inner()).await.map(Response::new)
    }

    async fn list_overrides(
        &self,
        request: Request<v1::ListOverridesRequest>,
    ) -> Answer<Self::ListOverridesStream> {
        let parts = self.permitted(&request, Role::Read)?.list_overrides()?;
        Ok(Response::new(tokio_stream::iter(Vec::from_iter(
            parts.into_iter().map(Ok),
        ))))
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;
    use crate::rpc::author::by_reader;

    fn is_denied<T>(answer: Answer<T>) -> bool {
        answer.is_err_and(|status| status.code() == Code::PermissionDenied)
    }

    #[tokio::test]
    async fn readers_may_not_change_anything() {
        let service = RequestsService { copy: None };
        assert!(is_denied(
            service.apply(by_reader(Default::default())).await
        ));
        assert!(is_denied(
            service.confirm(by_reader(Default::default())).await
        ));
        assert!(is_denied(
            service.rollback(by_reader(Default::default())).await
        ));
        assert!(is_denied(
            service.add_key(by_reader(Default::default())).await
        ));
        assert!(is_denied(
            service.revoke_keys(by_reader(Default::default())).await
        ));
        assert!(is_denied(
            service.set_overrides(by_reader(Default::default())).await
        ));
        assert!(is_denied(
            service.unset_overrides(by_reader(Default::default())).await
        ));
        assert!(!is_denied(
            service.list_overrides(by_reader(Default::default())).await
        ));
        assert!(!is_denied(
            service.list_keys(by_reader(Default::default())).await
        ));
    }
}
