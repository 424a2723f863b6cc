//! The layer before the operators' services, which passes calls to the source or to the region that they name.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll},
};

use tokio::sync::Semaphore;
use tonic::{
    Request, Status,
    body::Body,
    codegen::{
        BoxFuture,
        http::{self, Uri},
    },
    service::Routes,
    transport::Channel,
};
use tower::{Layer, Service, ServiceExt as _};
use weir_model::regions::is_region_name;
use weir_proto::regions::{MISSING_SOURCE_KEY, REGION_KEY, REGIONAL_PATH};
use weir_tls::explain;

use super::{
    operator,
    route::{Call, Method, Route, Sender},
};
use crate::{
    regions::world::{World, check_node},
    requests::LocalCopy,
    rpc::{
        permission::{DryRunOnly, is_forwarded},
        unknown_result,
    },
};

/// Maximum number of one listener's calls that await a response from one region. Further ones wait here, which leaves
/// streams of the connection for documents and bans.
const MAX_CALLS_PER_REGION: usize = 8;

type Response = http::Response<Body>;

/// The layer for one listener.
#[derive(Clone, Debug)]
pub(crate) struct RelayLayer(Option<World>);

impl RelayLayer {
    /// Creates the layer. A host without ZooKeeper has no copy.
    pub(crate) fn new(copy: Option<&LocalCopy>) -> Self {
        Self(copy.map(|copy| copy.world().clone()))
    }
}

impl Layer<Routes> for RelayLayer {
    type Service = Relay;

    fn layer(&self, services: Routes) -> Relay {
        Relay {
            world: self.0.clone(),
            services,
            slots: Arc::default(),
        }
    }
}

/// The services of a listener behind the layer.
#[derive(Clone, Debug)]
pub(crate) struct Relay {
    world: Option<World>,
    services: Routes,
    /// The slots for calls, by the name of each region that has some in use.
    slots: Arc<Mutex<BTreeMap<String, Arc<Semaphore>>>>,
}

impl Service<http::Request<Body>> for Relay {
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let relay = self.clone();
        Box::pin(async move {
            let mut response = relay
                .respond(request)
                .await
                .unwrap_or_else(Status::into_http);
            // By this `weir` finds out that it has to wait for other regions after a change.
            let region = relay.world.filter(|world| world.stored().state.is_some());
            if let Some(name) = region.and_then(|world| world.name().parse().ok()) {
                response.headers_mut().insert(REGION_KEY, name);
            }
            Ok(response)
        })
    }
}

impl Relay {
    async fn respond(&self, request: http::Request<Body>) -> Result<Response, Status> {
        let (region, uri) = destination(&request)?;
        let mut request = Request::from_http(request);
        let (world, method) = match (&self.world, Method::of(uri.path())) {
            (Some(world), Some(method)) => (world, method),
            _ if region.is_none() => return Ok(self.run_here(uri, request).await),
            (None, _) => {
                return Err(Status::failed_precondition(
                    "this host has no fleet, and so no regions; leave out --region",
                ));
            }
            (_, None) => {
                return Err(Status::unimplemented(
                    "only the calls of operators can name a region",
                ));
            }
        };
        let call = Call {
            method,
            sender: identify(world, &mut request)?,
            region: region.as_deref(),
        };
        let stored = world.stored();
        let as_member = stored.as_member();
        match call.route(world.name(), as_member.map(|state| &*state.record().source))? {
            Route::Here => Ok(self.run_here(uri, request).await),
            Route::DryRunHere(refusal) => {
                request.extensions_mut().insert(DryRunOnly(refusal));
                Ok(self.run_here(uri, request).await)
            }
            Route::Region(name) => {
                let request = relayed(world, uri, request)?;
                self.send(world, &name, world.channel(&name).await?, request)
                    .await
            }
            Route::Source(name) => self.run_at_source(world, &name, method, uri, request).await,
        }
    }

    async fn run_here(&self, uri: Uri, request: Request<Body>) -> Response {
        let Ok(response) = self.services.clone().oneshot(to_http(uri, request)).await;
        response
    }

    /// Without the source, listings come from this region's copy. A history does not, since its numbers differ.
    async fn run_at_source(
        &self,
        world: &World,
        source: &str,
        method: Method,
        uri: Uri,
        request: Request<Body>,
    ) -> Result<Response, Status> {
        let response = match world.channel(source).await {
            Ok(channel) => {
                self.send(world, source, channel, relayed(world, uri, request)?)
                    .await
            }
            Err(_) if method == Method::ListRecords => {
                let mut response = self.run_here(uri, request).await;
                if let Ok(source) = source.parse() {
                    response.headers_mut().insert(MISSING_SOURCE_KEY, source);
                }
                Ok(response)
            }
            Err(error) => Err(error),
        };
        response.map_err(|error| method.without_source(world.name(), &error))
    }

    /// Sends a call once. The errors of the other region's services are in the response.
    async fn send(
        &self,
        world: &World,
        region: &str,
        channel: Channel,
        request: http::Request<Body>,
    ) -> Result<Response, Status> {
        let _slot = self.slots_of(region).acquire_owned().await;
        channel.oneshot(request).await.map_err(|error| {
            world.distrust_channel(region);
            unknown_result(format!(
                "the region {region} became unreachable, and may have performed the call: {}",
                explain(&error)
            ))
        })
    }

    fn slots_of(&self, region: &str) -> Arc<Semaphore> {
        let mut by_region = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
        by_region.retain(|_, slots| Arc::strong_count(slots) > 1);
        let slots = by_region.entry(region.to_owned());
        slots
            .or_insert_with(|| Arc::new(Semaphore::new(MAX_CALLS_PER_REGION)))
            .clone()
    }
}

/// Returns the region that a call names, and the call's ordinary path.
fn destination(request: &http::Request<Body>) -> Result<(Option<String>, Uri), Status> {
    let uri = request.uri();
    let Some(region) = request.headers().get(REGION_KEY) else {
        return Ok((None, uri.clone()));
    };
    let region = region.to_str().ok().filter(|name| is_region_name(name));
    let region = region.ok_or_else(|| {
        Status::invalid_argument(format!("`{REGION_KEY}` is not the name of a region"))
    })?;
    let ordinary = uri
        .path()
        .strip_prefix(REGIONAL_PATH)
        .and_then(|rest| format!("/{rest}").parse().ok());
    Ok((
        Some(region.to_owned()),
        ordinary.unwrap_or_else(|| uri.clone()),
    ))
}

/// Returns the sender of a call. A relayed call has the permissions and the name of its operator from here on.
fn identify(world: &World, request: &mut Request<Body>) -> Result<Sender, Status> {
    if operator::is_relayed(request) {
        world.caller(request)?;
        operator::adopt(request)?;
        Ok(Sender::Region)
    } else if is_forwarded(request) && check_node(request).is_ok() {
        Ok(Sender::Member)
    } else {
        Ok(Sender::Operator)
    }
}

/// Returns the call for another region, which names its operator and this fleet.
fn relayed(
    world: &World,
    uri: Uri,
    mut request: Request<Body>,
) -> Result<http::Request<Body>, Status> {
    operator::describe(&mut request)?;
    let (of_fleet, ..) = world.request(()).into_parts();
    let mut request = to_http(uri, request);
    request.headers_mut().extend(of_fleet.into_headers());
    Ok(request)
}

fn to_http(uri: Uri, request: Request<Body>) -> http::Request<Body> {
    let (metadata, extensions, body) = request.into_parts();
    let mut request = http::Request::new(body);
    *request.version_mut() = http::Version::HTTP_2;
    *request.method_mut() = http::Method::POST;
    *request.uri_mut() = uri;
    *request.headers_mut() = metadata.into_headers();
    *request.extensions_mut() = extensions;
    request
}
