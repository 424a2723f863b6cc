//! An admitted request on its way to a service: throttle, choice of an endpoint, retry, timeout.

use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Instant,
};

use http::{
    HeaderValue, Request, Response, StatusCode, Version, header::TRANSFER_ENCODING, request::Parts,
};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use tokio::time::timeout_at;
use weir_model::requests::{Route, Scheme};

use super::{answer::Content, head, headers, refusal::Refusal, state::Exchange};
use crate::{
    admission::client_timeout,
    proxy::{
        policy::Policy,
        upstream::{
            pool::{Lease, Pools},
            service::{Outcome, Service, Target},
            upload::{Upload, UploadReport},
        },
        watch::Phase,
    },
    throttle::{self, Permit, Throttle},
};

/// The kind of a request, which selects the version of HTTP towards the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Http,
    Grpc,
    WebSocket,
}

impl Protocol {
    pub(super) fn of(head: &Parts, is_grpc: bool, has_body: bool) -> Self {
        if is_grpc {
            Self::Grpc
        } else if !has_body && head::is_websocket(head) {
            Self::WebSocket
        } else {
            Self::Http
        }
    }

    const fn uses_http2(self, scheme: Scheme) -> bool {
        matches!(
            (self, scheme),
            (Self::Grpc, Scheme::Https) | (Self::Grpc | Self::Http, Scheme::H2c)
        )
    }
}

/// Returns the service's answer, from its head on.
pub(super) async fn forward(
    exchange: &mut Exchange,
    policy: &Policy,
    route: &Route,
    head: Parts,
    body: &mut Option<Incoming>,
    protocol: Protocol,
) -> Result<Response<Content>, Refusal> {
    let patience =
        client_timeout(&head.headers).map_or(route.timeout, |own| own.min(route.timeout));
    let deadline = exchange.begun + patience;
    let permit = match &policy.throttles[route.service] {
        Some(throttle) => Some(Box::pin(pass_throttle(exchange, throttle, route, deadline)).await?),
        None => None,
    };
    let service = &policy.services[route.service];
    let Some(target) = service.choose(None, exchange.begun) else {
        exchange.pass.refund();
        permit
            .into_iter()
            .for_each(|permit| permit.finish(throttle::Outcome::Failed));
        return Err(
            Refusal::unavailable("no_endpoint", 1).because("the service has no healthy endpoint")
        );
    };
    service.budget.earn();
    let request = prepare(exchange, route, head, body.take(), protocol);
    let mut call = Call {
        pools: &exchange.client.worker.pools,
        service,
        target,
        protocol,
        begun: exchange.begun,
        upload: request.body().report(),
        is_sent: false,
    };
    let result = timeout_at(deadline.into(), pin!(call.run(request))).await;
    let Call {
        target, is_sent, ..
    } = call;
    exchange.log("endpoint", &target.url);
    if !is_sent {
        exchange.pass.refund();
    }
    let (result, outcome) = match result {
        Ok(Ok(response)) => {
            let outcome = permit
                .as_ref()
                .map(|_| throttle::outcome_of(response.status(), response.headers()));
            (Ok(response), outcome)
        }
        Ok(Err(refusal)) => {
            let is_service = refusal.status == StatusCode::BAD_GATEWAY;
            (
                Err(refusal),
                is_service.then_some(throttle::Outcome::Failed),
            )
        }
        // A client that is slow or impatient must not count against the service.
        Err(_) if patience < route.timeout || exchange.watch.phase() == Phase::Uploading => {
            (Err(Refusal::timeout()), None)
        }
        Err(_) => {
            service.record(&target, Outcome::Timeout, deadline);
            (Err(Refusal::timeout()), Some(throttle::Outcome::Overloaded))
        }
    };
    if let Some((permit, outcome)) = permit.zip(outcome) {
        permit.finish(outcome);
    }
    result
}

async fn pass_throttle(
    exchange: &mut Exchange,
    throttle: &Arc<Throttle>,
    route: &Route,
    deadline: Instant,
) -> Result<Permit, Refusal> {
    let customer = exchange
        .pass
        .identity()
        .map(|known| (&*known.auth, &*known.customer));
    let acquired = throttle
        .acquire(route.priority, customer.ok_or(exchange.address), deadline)
        .await;
    acquired.map_err(|refusal| {
        exchange.pass.refund();
        Refusal::unavailable("throttled", refusal.retry_after_seconds)
            .because(refusal.reason.as_str())
    })
}

/// Gives the request its framing towards the service.
fn prepare(
    exchange: &Exchange,
    route: &Route,
    mut head: Parts,
    body: Option<Incoming>,
    protocol: Protocol,
) -> Request<Upload> {
    let is_http2 = std::mem::replace(&mut head.version, Version::HTTP_11) == Version::HTTP_2;
    let upload =
        body.map(|body| Upload::new(body, is_http2, route.max_body_bytes, exchange.watch.clone()));
    let upload = upload.unwrap_or_default();
    if upload.size_hint().exact().is_none() {
        // Without it, hyper would leave out the body of a GET.
        head.headers
            .insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    if protocol == Protocol::WebSocket {
        headers::set_websocket(&mut head.headers);
    }
    head.extensions.clear();
    Request::from_parts(head, upload)
}

/// The attempts of one request.
struct Call<'a> {
    pools: &'a Pools,
    service: &'a Service,
    /// The endpoint of the present attempt.
    target: Arc<Target>,
    protocol: Protocol,
    begun: Instant,
    upload: Option<UploadReport>,
    /// True once an endpoint may have received the request.
    is_sent: bool,
}

#[expect(clippy::large_enum_variant, reason = "the large one is the common one")]
enum Attempt {
    Answered(Response<Incoming>, Lease),
    /// There was no connection, so the request is intact.
    Unsent(Box<Request<Upload>>),
    /// The connection ended before the answer. If it was reused, the endpoint may have closed it
    /// just before.
    Broken {
        was_reused: bool,
    },
}

impl Call<'_> {
    /// Sends the request, and once more if that is safe and may help.
    async fn run(&mut self, mut request: Request<Upload>) -> Result<Response<Content>, Refusal> {
        // An empty body of HTTP/2 may still grow, and then the service must not have a request.
        if self.upload.is_some() && request.body().size_hint().exact() == Some(0) {
            request.body_mut().frame().await.transpose()?;
        }
        let is_repeatable = request.method().is_idempotent() && request.body().is_end_stream();
        let spare = is_repeatable.then(|| copy(&request));
        let first = self.attempt(request).await?;
        let last = match first {
            Attempt::Answered(ref response, _)
                if response.status() != StatusCode::SERVICE_UNAVAILABLE =>
            {
                first
            }
            _ => Box::pin(self.retry(first, spare)).await?,
        };
        let reason = match last {
            Attempt::Answered(mut response, lease) => {
                headers::clean_answer(response.headers_mut());
                *response.version_mut() = Version::HTTP_11;
                if response.status() != StatusCode::SWITCHING_PROTOCOLS {
                    return Ok(response.map(|body| Content::Service(body, lease)));
                } else if self.protocol == Protocol::WebSocket
                    && let Ok(upgraded) = hyper::upgrade::on(&mut response).await
                {
                    headers::set_websocket(response.headers_mut());
                    return Ok(response.map(|_| Content::Tunnel(upgraded, lease)));
                }
                "broken"
            }
            Attempt::Unsent(_) => "unreachable",
            Attempt::Broken { .. } => "broken",
        };
        Err(Refusal::new(StatusCode::BAD_GATEWAY, reason))
    }

    /// Returns a second attempt on another endpoint, or `first` if none is allowed. A request that
    /// was never sent adds no load, so it needs no budget.
    async fn retry(
        &mut self,
        first: Attempt,
        spare: Option<Request<Upload>>,
    ) -> Result<Attempt, Refusal> {
        let was_stale = matches!(first, Attempt::Broken { was_reused: true });
        let other = self.service.choose(Some(&self.target), Instant::now());
        let Some(next) = other.or_else(|| was_stale.then(|| self.target.clone())) else {
            return Ok(first);
        };
        let request = match (first, spare) {
            (Attempt::Unsent(request), _) => *request,
            (_, Some(spare)) if self.service.budget.spend() => spare,
            (first, _) => return Ok(first),
        };
        self.target = next;
        self.service.retries.fetch_add(1, Relaxed);
        self.attempt(request).await
    }

    /// Fails if the client's body does.
    async fn attempt(&mut self, mut request: Request<Upload>) -> Result<Attempt, Refusal> {
        let is_http2 = self.protocol.uses_http2(self.target.endpoint.scheme);
        // Each further round has used up a closed connection of the pool.
        let (attempt, outcome) = loop {
            let Some(mut lease) = self.pools.lease(&self.target, is_http2).await else {
                break (Attempt::Unsent(request.into()), Outcome::Unreachable);
            };
            self.is_sent = true;
            let mut failure = match lease.send(request).await {
                Ok(response) => {
                    let is_error = response.status().is_server_error();
                    let outcome = if is_error {
                        Outcome::ServerError
                    } else {
                        Outcome::Answered
                    };
                    break (Attempt::Answered(response, lease), outcome);
                }
                Err(failure) => failure,
            };
            if let Some(error) = self.upload.as_ref().and_then(|report| report.get()) {
                return Err(error.into());
            }
            let was_reused = lease.is_reused;
            match failure.take_message() {
                Some(unsent) if was_reused => request = unsent,
                Some(unsent) => break (Attempt::Unsent(unsent.into()), Outcome::Unreachable),
                None => break (Attempt::Broken { was_reused }, Outcome::Broken),
            }
        };
        // Only a failure needs the exact time.
        let now = if outcome == Outcome::Answered {
            self.begun
        } else {
            Instant::now()
        };
        self.service.record(&self.target, outcome, now);
        Ok(attempt)
    }
}

/// Copies a request that has no body.
fn copy(request: &Request<Upload>) -> Request<Upload> {
    let mut copy = Request::new(Upload::default());
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.headers_mut() = request.headers().clone();
    copy
}
