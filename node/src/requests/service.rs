//! The operators' gRPC service for requests files and API keys.

use std::collections::BTreeSet;

use tonic::{Request, Response, Status};
use tracing::info;
use weir_model::{PolicyVersion, requests::ApiKey};
use weir_proto::{
    MAX_MESSAGE_BYTES,
    admin::v1::{
        self,
        requests_server::{Requests, RequestsServer},
    },
};
use weir_tls::Role;

use super::{copy::LocalCopy, versions::status};
use crate::serve::{
    admin::{check_permission, role_to_apply, set_author},
    author,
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
    pub fn server(copy: Option<LocalCopy>) -> RequestsServer<Self> {
        RequestsServer::new(Self { copy }).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns the copy, if the caller has the role. Calls have no other way to it.
    fn permitted<T>(&self, request: &Request<T>, role: Role) -> Result<&LocalCopy, Status> {
        check_permission(request, role)?;
        self.copy.as_ref().ok_or_else(|| {
            Status::failed_precondition(
                "this host has no fleet: run the file with `weir gate FILE`, and use `weir key --file FILE`",
            )
        })
    }
}

impl LocalCopy {
    async fn stored_keys(&self) -> Result<Vec<ApiKey>, Status> {
        let known = self.keys.borrow().clone().unwrap_or_default();
        self.store.keys(&known).await.map_err(status)
    }
}

fn keys_reply(keys: Vec<ApiKey>) -> Response<v1::KeysReply> {
    let keys = keys.into_iter().map(Into::into).collect();
    Response::new(v1::KeysReply { keys })
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Requests for RequestsService {
    async fn apply(&self, mut request: Request<v1::ApplyRequest>) -> Answer<v1::ApplyReply> {
        let copy = self.permitted(&request, role_to_apply(request.get_ref()))?;
        set_author(&mut request, |message| &mut message.author)?;
        copy.apply(request.into_inner()).await.map(Response::new)
    }

    async fn confirm(&self, mut request: Request<v1::ConfirmRequest>) -> Answer<v1::ConfirmReply> {
        let copy = self.permitted(&request, Role::Operate)?;
        set_author(&mut request, |message| &mut message.author)?;
        let v1::ConfirmRequest { version, author } = request.into_inner();
        let by = author.and_then(author::from_proto);
        let confirmed = copy.store.confirm(version.map(PolicyVersion), by).await;
        let PolicyVersion(version) = confirmed.map_err(status)?;
        Ok(Response::new(v1::ConfirmReply { version }))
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
        let v1::AddKeyRequest { key, author } = request.into_inner();
        let key = ApiKey::try_from(key.unwrap_or_default());
        let key = key.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let version = copy.store.state().await.map_err(status)?.version;
        if version.0 == 0 {
            return Err(Status::invalid_argument(
                "the fleet has no requests file; run `weir apply FILE` or `weir restore FILE` first",
            ));
        }
        let in_force = copy.version(version).await?;
        let checked = key.check(&in_force.requests, &copy.stored_keys().await?);
        checked.map_err(|error| Status::invalid_argument(error.to_string()))?;
        if key.expires_at_seconds.is_some() {
            copy.check_readers(ApiKey::EXPIRY_LEVEL, "accept keys that expire")
                .await?;
        }
        copy.store.add_key(&key).await.map_err(status)?;
        let author = author.map(|author| author.name);
        info!(
            id = key.id(),
            key.auth, key.customer, author, "API key added"
        );
        Ok(Response::new(v1::AddKeyReply {}))
    }

    async fn list_keys(&self, request: Request<v1::ListKeysRequest>) -> Answer<v1::KeysReply> {
        let copy = self.permitted(&request, Role::Read)?;
        copy.stored_keys().await.map(keys_reply)
    }

    async fn revoke_keys(
        &self,
        mut request: Request<v1::RevokeKeysRequest>,
    ) -> Answer<v1::KeysReply> {
        let copy = self.permitted(&request, Role::Operate)?;
        set_author(&mut request, |message| &mut message.author)?;
        let v1::RevokeKeysRequest { ids, author } = request.into_inner();
        let (ids, author) = (BTreeSet::from_iter(ids), author.map(|author| author.name));
        let mut keys = copy.stored_keys().await?;
        keys.retain(|key| ids.contains(&key.id()));
        for key in &keys {
            copy.store.revoke_key(key).await.map_err(status)?;
            info!(
                id = key.id(),
                key.auth, key.customer, author, "API key revoked"
            );
        }
        Ok(keys_reply(keys))
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;
    use crate::serve::author::by_reader;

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
        assert!(!is_denied(
            service.list_keys(by_reader(Default::default())).await
        ));
    }
}
