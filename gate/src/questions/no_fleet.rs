//! The response of a gate without a node to the calls for requests files, API keys and overrides.

use std::{
    convert::Infallible,
    future::{Ready, ready},
    task::{Context, Poll},
};

use tonic::{
    Status,
    body::Body,
    codegen::{
        Service,
        http::{Request, Response},
    },
    server::NamedService,
};
use weir_proto::admin::v1::requests_server::SERVICE_NAME;

const REMEDY: &str = "this gate has no fleet, which the API for requests files, API keys and overrides needs; edit its \
    requests file, or use `weir key --file FILE` and `weir customer --file FILE`";

/// A service that responds to each call with `UNIMPLEMENTED` and the remedy.
#[derive(Clone)]
pub(super) struct NoFleet;

impl NamedService for NoFleet {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<Request<Body>> for NoFleet {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Request<Body>) -> Self::Future {
        ready(Ok(Status::unimplemented(REMEDY).into_http()))
    }
}
