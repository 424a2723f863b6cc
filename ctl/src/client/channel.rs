//! A connection whose calls can run in another region, or on another member.

use std::task::{Context, Poll};

use tonic::{
    Code, Status,
    body::Body,
    codegen::{
        BoxFuture, Service, StdError,
        http::{Request, Response},
    },
    metadata::MetadataValue,
    transport,
};
use weir_proto::{
    admin::{MEMBER_CALLS, MEMBER_KEY, v1::admin_server},
    regions::{REGION_KEY, REGIONAL_PATH},
};

use crate::responder::Responder;

const WITHOUT_REGIONS: &str =
    "--region needs a node of a fleet, but this is a gate without a fleet";
const WITHOUT_MEMBERS: &str = "only a node newer than Weir 0.8.0 asks other members for you, but this is an older one, or a gate without a fleet";

/// A connection to a node or a gate, with the region and the member for its calls.
#[derive(Clone, Debug)]
pub(crate) struct Channel {
    connection: transport::Channel,
    region: Option<String>,
    /// The name or identity of the member that answers the [`MEMBER_CALLS`].
    member: Option<String>,
    responder: Responder,
}

impl Channel {
    pub(super) const fn new(connection: transport::Channel, responder: Responder) -> Self {
        Self {
            connection,
            region: None,
            member: None,
            responder,
        }
    }

    /// Returns the same connection for calls that run in this region, or else where the node sends them.
    pub(crate) fn in_region(&self, name: Option<&str>) -> Self {
        Self {
            region: name.map(str::to_owned),
            member: None,
            ..self.clone()
        }
    }

    /// Returns the same connection for questions that the node passes on to this member of the region.
    pub(crate) fn on_member(&self, name: Option<&str>) -> Self {
        Self {
            member: name.map(str::to_owned),
            ..self.clone()
        }
    }

    /// Returns the member that is to answer a call.
    fn member_for(&self, request: &Request<Body>) -> Option<&str> {
        let (service, call) = request.uri().path().strip_prefix('/')?.split_once('/')?;
        let is_for_member = service == admin_server::SERVICE_NAME && MEMBER_CALLS.contains(&call);
        self.member.as_deref().filter(|_| is_for_member)
    }

    pub(crate) const fn names_region(&self) -> bool {
        self.region.is_some()
    }

    fn addressed(&self, mut request: Request<Body>) -> Result<Request<Body>, StdError> {
        if let Some(member) = self.member_for(&request) {
            let value = MetadataValue::<tonic::metadata::Binary>::from_bytes(member.as_bytes());
            request
                .headers_mut()
                .insert(MEMBER_KEY, value.as_encoded_bytes().try_into()?);
        }
        if let Some(region) = &self.region {
            request.headers_mut().insert(REGION_KEY, region.parse()?);
            *request.uri_mut() = request
                .uri()
                .path()
                .replacen('/', REGIONAL_PATH, 1)
                .parse()?;
        }
        Ok(request)
    }
}

impl Service<Request<Body>> for Channel {
    type Response = Response<Body>;
    type Error = StdError;
    type Future = BoxFuture<Self::Response, StdError>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        self.connection.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let names_member = self.member_for(&request).is_some();
        let response = self
            .addressed(request)
            .map(|request| self.connection.call(request));
        let responder = self.responder.clone();
        let names_region = self.names_region();
        Box::pin(async move {
            let response = response?.await?;
            let headers = response.headers();
            let code = Status::from_header_map(headers).map_or(Code::Ok, |status| status.code());
            if headers.contains_key(REGION_KEY) {
                responder.note_world();
            } else if names_region && code == Code::Unimplemented {
                return Err(Status::failed_precondition(WITHOUT_REGIONS).into());
            }
            let is_ignored = response.status().is_success()
                && matches!(code, Code::Ok | Code::Unimplemented)
                && !headers.contains_key(MEMBER_KEY);
            if names_member && is_ignored {
                return Err(Status::failed_precondition(WITHOUT_MEMBERS).into());
            }
            Ok(response)
        })
    }
}
