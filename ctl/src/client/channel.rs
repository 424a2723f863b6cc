//! A connection whose calls can run in another region.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    task::{Context, Poll},
};

use tonic::{
    body::Body,
    codegen::{
        BoxFuture, Service, StdError,
        http::{Request, Response},
    },
    transport,
};
use weir_proto::regions::{REGION_KEY, REGIONAL_PATH};

/// True once a response has named its region. A command has several connections, all to one address.
static HAS_MET_REGION: AtomicBool = AtomicBool::new(false);

/// A connection to a node or a gate, with the region for its calls.
#[derive(Clone, Debug)]
pub(crate) struct Channel {
    connection: transport::Channel,
    region: Option<String>,
}

impl Channel {
    pub(super) fn new(connection: transport::Channel, region: Option<&str>) -> Self {
        Self {
            connection,
            region: region.map(str::to_owned),
        }
    }

    /// Returns the same connection for calls that run in this region. A server without regions does not know them.
    pub(crate) fn in_region(&self, name: &str) -> Self {
        Self::new(self.connection.clone(), Some(name))
    }

    /// Returns true if a node of a world has responded to this command.
    pub(crate) fn has_met_region() -> bool {
        HAS_MET_REGION.load(Ordering::Relaxed)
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
        Box::pin(async move {
            let response = response?.await?;
            HAS_MET_REGION.fetch_or(
                response.headers().contains_key(REGION_KEY),
                Ordering::Relaxed,
            );
            Ok(response)
        })
    }
}
