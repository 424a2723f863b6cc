//! An admitted request on its way to a service: throttle, choice of an endpoint, retry, timeout.

use std::{
    mem::take,
    pin::pin,
    rc::Rc,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Instant,
};

use http::{
    HeaderValue, Request, Response, StatusCode, Version,
    header::{EXPECT, TRANSFER_ENCODING},
    request::Parts,
};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use tokio::time::timeout_at;
use weir_model::requests::{Route, Scheme};

use super::{
    answer::Content,
    head, headers,
    refusal::Refusal,
    slot::{self, Slot},
    state::Exchange,
};
use crate::{
    admission::client_timeout,
    proxy::{
        policy::Policy,
        upstream::{
            link::NoLink,
            pool::{Lease, Pools},
            service::{Outcome, Service, Target},
            upload::{Upload, UploadReport},
        },
    },
    throttle::{self, Permit, Throttle},
};

/// The answers that do not simply go to the client.
const UNCOMMON: [StatusCode; 2] = [
    StatusCode::SWITCHING_PROTOCOLS,
    StatusCode::SERVICE_UNAVAILABLE,
];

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
    head: &mut Parts,
    body: &mut Option<Incoming>,
    protocol: Protocol,
) -> Result<Response<Content>, Refusal> {
    let patience =
        client_timeout(&head.headers).map_or(route.timeout, |own| own.min(route.timeout));
    let deadline = exchange.begun + patience;
    let permit = match &policy.throttles[route.service] {
        Some(throttle) => Some(pass_throttle(exchange, throttle, route, deadline).await?),
        None => None,
    };
    let service = &policy.services[route.service];
    let affinity = service.affinity(exchange.address, exchange.pass.identity(), &head.headers);
    let Some(target) = service.choose(affinity, None, exchange.begun) else {
        exchange.pass.refund();
        permit
            .into_iter()
            .for_each(|permit| permit.finish(throttle::Outcome::Failed));
        return Err(
            Refusal::unavailable("no_endpoint", 1).because("the service has no healthy endpoint")
        );
    };
    service.budget.earn();
    let upload = prepare(exchange, route, head, body.take(), protocol);
    let mut slot = permit.map(|permit| Slot::new(permit, upload.report()));
    let mut call = Call {
        pools: &exchange.client.worker.pools,
        service,
        affinity,
        target,
        protocol,
        begun: exchange.begun,
        head,
        report: upload.report(),
        upload,
        is_sent: false,
    };
    let result = {
        let running = pin!(call.run());
        let timed = pin!(timeout_at(deadline.into(), running));
        match &mut slot {
            Some(slot) => Box::pin(slot.during(timed)).await,
            None => timed.await,
        }
    };
    let Call {
        target,
        is_sent,
        report,
        ..
    } = call;
    exchange.log("endpoint", &target.url);
    if !is_sent {
        exchange.pass.refund();
    }
    let is_late = |body: Rc<UploadReport>| body.is_waiting() || body.waited() > patience / 2;
    let (result, outcome) = match result {
        Ok(Ok(response)) => {
            let outcome = slot
                .as_ref()
                .map(|_| throttle::outcome_of(response.status(), response.headers()));
            (Ok(response), outcome)
        }
        Ok(Err(refusal)) => (Err(refusal), Some(throttle::Outcome::Failed)),
        // A client that is slow or impatient must not count against the service.
        Err(_) if patience < route.timeout || report.is_some_and(is_late) => {
            (Err(Refusal::timeout()), None)
        }
        Err(_) => {
            service.record(&target, Outcome::Timeout, deadline);
            (Err(Refusal::timeout()), Some(throttle::Outcome::Overloaded))
        }
    };
    if let Some((mut slot, outcome)) = slot.zip(outcome) {
        slot.finish(outcome);
    }
    result
}

async fn pass_throttle(
    exchange: &mut Exchange,
    throttle: &Arc<Throttle>,
    route: &Route,
    deadline: Instant,
) -> Result<Permit, Refusal> {
    let customer = slot::customer(exchange.pass.identity(), exchange.address);
    let acquired = throttle.acquire(route.priority, customer, deadline).await;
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
    head: &mut Parts,
    body: Option<Incoming>,
    protocol: Protocol,
) -> Upload {
    head.headers.remove(EXPECT);
    let is_http2 = head.version == Version::HTTP_2;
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
    upload
}

/// The attempts of one request.
struct Call<'a> {
    pools: &'a Pools,
    service: &'a Service,
    affinity: Option<u64>,
    /// The endpoint of the present attempt.
    target: Arc<Target>,
    protocol: Protocol,
    begun: Instant,
    head: &'a mut Parts,
    upload: Upload,
    report: Option<Rc<UploadReport>>,
    /// True once an endpoint may have received the request.
    is_sent: bool,
}

#[expect(clippy::large_enum_variant, reason = "the large one is the common one")]
enum Attempt {
    Answered(Response<Incoming>, Lease),
    /// There was no connection, so the request is intact.
    Unsent(NoLink),
    /// The connection ended before the answer. If it was reused, the endpoint may have closed it
    /// just before.
    Broken {
        was_reused: bool,
    },
}

impl Call<'_> {
    /// Sends the request, and once more if that is safe and may help.
    async fn run(&mut self) -> Result<Response<Content>, Refusal> {
        // An empty body of HTTP/2 may still grow, and then the service must not have a request.
        if self.report.is_some() && self.upload.size_hint().exact() == Some(0) {
            self.upload.frame().await.transpose()?;
        }
        let is_repeatable = self.head.method.is_idempotent() && self.upload.is_end_stream();
        match self.attempt(is_repeatable).await? {
            Attempt::Answered(response, lease) if !UNCOMMON.contains(&response.status()) => {
                Ok(relay(response, lease))
            }
            first => Box::pin(self.conclude(first, is_repeatable)).await,
        }
    }

    /// Goes on after a first attempt that has failed, or opens a tunnel.
    async fn conclude(
        &mut self,
        mut last: Attempt,
        is_repeatable: bool,
    ) -> Result<Response<Content>, Refusal> {
        if let Some(next) = self.next_target(&last, is_repeatable) {
            drop(last);
            self.target = next;
            self.service.retries.fetch_add(1, Relaxed);
            last = self.attempt(false).await?;
        }
        let failure = |reason| Refusal::new(StatusCode::BAD_GATEWAY, reason);
        match last {
            Attempt::Answered(response, lease)
                if response.status() != StatusCode::SWITCHING_PROTOCOLS =>
            {
                Ok(relay(response, lease))
            }
            Attempt::Answered(mut response, lease) if self.protocol == Protocol::WebSocket => {
                let upgraded = hyper::upgrade::on(&mut response).await;
                let upgraded = upgraded.map_err(|_| failure("broken"))?;
                headers::clean_answer(response.headers_mut());
                headers::set_websocket(response.headers_mut());
                Ok(response.map(|_| Content::Tunnel(upgraded, lease)))
            }
            Attempt::Answered(..) | Attempt::Broken { .. } => Err(failure("broken")),
            Attempt::Unsent(NoLink::Unreachable) => Err(failure("unreachable")),
            Attempt::Unsent(NoLink::Exhausted) => Err(Refusal::unavailable("no_connection", 1)
                .because("the gate has too many connections to services")),
        }
    }

    /// Returns the endpoint for a second attempt, if one is allowed. A request that was never sent
    /// adds no load, so it needs no budget.
    fn next_target(&self, first: &Attempt, is_repeatable: bool) -> Option<Arc<Target>> {
        let other = || {
            self.service
                .choose(self.affinity, Some(&self.target), Instant::now())
        };
        let next = match first {
            Attempt::Unsent(_) => return other(),
            Attempt::Answered(response, _)
                if response.status() != StatusCode::SERVICE_UNAVAILABLE =>
            {
                None
            }
            Attempt::Broken { was_reused: true } => other().or_else(|| Some(self.target.clone())),
            _ => other(),
        };
        next.filter(|_| is_repeatable && self.service.budget.spend())
    }

    /// Fails if the client's body does. With `keeps_head`, another attempt may follow.
    async fn attempt(&mut self, keeps_head: bool) -> Result<Attempt, Refusal> {
        let is_http2 = self.protocol.uses_http2(self.target.endpoint.scheme);
        // Each further round has used up a closed connection of the pool.
        let (attempt, outcome) = loop {
            let mut lease = match self.pools.lease(&self.target, is_http2).await {
                Ok(lease) => lease,
                Err(cause @ NoLink::Exhausted) => return Ok(Attempt::Unsent(cause)),
                Err(cause) => break (Attempt::Unsent(cause), Outcome::Unreachable),
            };
            self.is_sent = true;
            let sending = lease.send(self.take_request(keeps_head));
            let mut failure = match sending.await {
                Ok(response) if response.status().is_server_error() => {
                    break (Attempt::Answered(response, lease), Outcome::ServerError);
                }
                Ok(response) => break (Attempt::Answered(response, lease), Outcome::Answered),
                Err(failure) => failure,
            };
            if let Some(error) = self.report.as_ref().and_then(|report| report.error.get()) {
                return Err(error.into());
            }
            let was_reused = lease.is_reused;
            let Some(unsent) = failure.take_message() else {
                break (Attempt::Broken { was_reused }, Outcome::Broken);
            };
            (*self.head, self.upload) = unsent.into_parts();
            if !was_reused {
                break (Attempt::Unsent(NoLink::Unreachable), Outcome::Unreachable);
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

    fn take_request(&mut self, keeps_head: bool) -> Request<Upload> {
        let mut request = Request::new(take(&mut self.upload));
        *request.method_mut() = self.head.method.clone();
        (*request.uri_mut(), *request.headers_mut()) = if keeps_head {
            (self.head.uri.clone(), self.head.headers.clone())
        } else {
            (take(&mut self.head.uri), take(&mut self.head.headers))
        };
        request
    }
}

/// Turns the answer of a service into that for the client.
fn relay(mut response: Response<Incoming>, lease: Lease) -> Response<Content> {
    headers::clean_answer(response.headers_mut());
    *response.version_mut() = Version::HTTP_11;
    response.map(|body| Content::Service(body, lease))
}
