//! A connection whose calls can run in another region.

use std::task::{Context, Poll};

use tonic::{
    Code, Status,
    body::Body,
    codegen::{
        BoxFuture, Service, StdError,
        http::{Request, Response},
    },
    transport,
};
use weir_proto::regions::{REGION_KEY, REGIONAL_PATH};

use crate::responder::Responder;

const WITHOUT_REGIONS: &str = "--region needs a node of Weir 0.6.0 or later, but this is an older one, or a gate without a fleet";

/// A connection to a node or a gate, with the region for its calls.
#[derive(Clone, Debug)]
pub(crate) struct Channel {
    connection: transport::Channel,
    region: Option<String>,
    responder: Responder,
}

impl Channel {
    pub(super) const fn new(connection: transport::Channel, responder: Responder) -> Self {
        Self {
            connection,
            region: None,
            responder,
        }
    }

    /// Returns the same connection for calls that run in this region, or else where the node sends them.
    pub(crate) fn in_region(&self, name: Option<&str>) -> Self {
        Self {
            region: name.map(str::to_owned),
            ..self.clone()
        }
    }

    pub(crate) const fn names_region(&self) -> bool {
        self.region.is_some()
    }

    fn addressed(&self, mut request: Request<Body>) -> Result<Request<Body>, StdError> {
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
        let response = self
            .addressed(request)
            .map(|request| self.connection.call(request));
        let responder = self.responder.clone();
        let names_region = self.names_region();
        Box::pin(async move {
            let response = response?.await?;
            if response.headers().contains_key(REGION_KEY) {
                responder.note_world();
            } else if names_region
                && Status::from_header_map(response.headers())
                    .is_some_and(|status| status.code() == Code::Unimplemented)
            {
                return Err(Status::failed_precondition(WITHOUT_REGIONS).into());
            }
            Ok(response)
        })
    }
}
