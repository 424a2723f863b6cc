//! An admitted request on its way to a service: its throttle, its endpoint and its bounds.

use std::{
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::FutureExt as _;
use http::{
    HeaderMap, HeaderValue, Method, Response, StatusCode, Version,
    header::{CONNECTION, CONTENT_TYPE, TRANSFER_ENCODING},
    request::Parts,
};
use http_body::Body as _;
use tokio::time::timeout_at;
use weir_model::requests::Route;

use super::{
    answer::Content,
    call::Call,
    prompt,
    refusal::ErrorResponse,
    slot::{self, Slot},
    state::Exchange,
    timeouts::{Expired, Timeouts},
    upgrade::{self, Offer},
};
use crate::{
    body::Inbound,
    policy::Policy,
    throttle::{self, NoSlot, Permit, Slots, Throttle, Wish},
    upstream::{
        service::{AttemptResult, Target},
        upload::Upload,
    },
    watch::Phase,
};

/// The wait for a client's body, in all, after which a broken connection or an early error is the client's doing: the
/// service may have acted on the start, and given up on the rest.
const WITHHELD_BODY: Duration = Duration::from_secs(1);

/// The end of the wait for the head of a response.
type Ending = Result<Result<Response<Content>, ErrorResponse>, Expired>;

/// The kind of a request, which selects the version of HTTP towards the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol<'a> {
    Http,
    Grpc,
    /// The client asks for a switch to this protocol, which its route allows.
    Upgrade(&'a str),
}

impl<'a> Protocol<'a> {
    pub(super) fn of(is_grpc: bool, offer: Option<&'a Offer>, route: &Route) -> Self {
        if is_grpc {
            return Self::Grpc;
        }
        offer
            .and_then(|offer| offer.select(route))
            .map_or(Self::Http, Self::Upgrade)
    }

    pub(super) fn uses_http2(self, target: &Target) -> bool {
        !matches!(self, Self::Upgrade(_)) && target.uses_http2(self == Self::Grpc)
    }

    /// Returns true for gRPC to an endpoint that can serve it.
    pub(super) fn streams_to(self, target: &Target) -> bool {
        self == Self::Grpc && self.uses_http2(target)
    }
}

/// Returns the service's answer, from its head on.
pub(super) async fn forward(
    exchange: &mut Exchange,
    policy: &Policy,
    route: &Route,
    service: usize,
    head: &mut Parts,
    body: &mut Option<Inbound>,
    protocol: Protocol<'_>,
) -> Result<Response<Content>, ErrorResponse> {
    let start = exchange.body_read_at.unwrap_or(exchange.begun);
    let mut timeouts = Timeouts::new(exchange.begun, start, route, &head.headers);
    let permit = match &policy.throttles[service] {
        Some(throttle) => {
            Some(pass_throttle(exchange, throttle, route, timeouts.plain_deadline()).await?)
        }
        None => None,
    };
    let (slots, service) = (&policy.slots[service], &policy.services[service]);
    let affinity = service.affinity(exchange.address, exchange.pass.identity(), &head.headers);
    let target = match slots {
        Some(slots) => {
            let endpoint = Box::pin(take_slot(exchange, slots, route, affinity, &timeouts)).await?;
            body.iter().for_each(Inbound::make_urgent);
            service.target(endpoint)
        }
        None => service.choose(affinity, None, exchange.begun),
    };
    let Some(target) = target else {
        exchange.slot = None;
        return Err(no_endpoint(exchange, permit));
    };
    service.budget.earn();
    // The content type alone must not loosen the bounds of an ordinary request.
    let is_stream = protocol.streams_to(&target)
        && head.version == Version::HTTP_2
        && head.method == Method::POST;
    if is_stream {
        let bound = exchange.client.worker.shared.settings.bounds.tunnel_idle;
        timeouts.extend(route, exchange.keeps_quiet_streams(), bound);
    }
    let upload = body
        .take()
        .map(|body| upload(exchange, route, head, body, is_stream));
    if let Protocol::Upgrade(name) = protocol {
        upgrade::set_headers(&mut head.headers, name);
    }
    let has_uncounted_prompt = upload.is_some() && exchange.pass.awaits_prompt();
    let mut call = Call {
        pools: &exchange.client.worker.pools,
        service,
        affinity,
        target,
        slot: &mut exchange.slot,
        timeouts: &timeouts,
        protocol,
        begun: exchange.begun,
        head,
        upload: upload.unwrap_or_default(),
        is_sent: &mut exchange.is_sent,
    };
    let result = {
        let running = pin!(match has_uncounted_prompt {
            true => Box::pin(prompt::charge_during(&mut call, &mut exchange.pass)).left_future(),
            false => call.run().right_future(),
        });
        let timed = pin!(timeouts.run(running, exchange.upload.as_deref(), &exchange.watch));
        match permit.map(|permit| Slot::new(permit, exchange.upload.clone())) {
            Some(slot) => Box::pin(in_slot(slot, &timeouts, timed)).await,
            None => timed.await,
        }
    };
    let Call { target, upload, .. } = call;
    exchange.log("endpoint", &target.url);
    if !matches!(result, Ok(Ok(_))) {
        exchange.slot = None;
    }
    if !exchange.is_sent {
        exchange.pass.refund();
    } else if is_ended_by_client(exchange, route, &timeouts, &upload, &result) {
        exchange.note_end_by_client();
    }
    if matches!(result, Err(Expired::Route)) && !exchange.is_ended_by_client {
        service.record(&target, AttemptResult::Timeout, Instant::now());
    }
    let mut response = result.map_err(|_| ErrorResponse::timeout())??;
    begin_download(exchange, route, head.version, &upload, &mut response);
    Ok(response)
}

/// Returns true if the client has kept a request that the service received from getting the service's verdict.
fn is_ended_by_client(
    exchange: &Exchange,
    route: &Route,
    timeouts: &Timeouts,
    upload: &Upload,
    result: &Ending,
) -> bool {
    let is_withheld = || {
        upload
            .report()
            .is_some_and(|report| report.waited() >= WITHHELD_BODY)
    };
    match result {
        Ok(Ok(response)) if response.status() < StatusCode::BAD_REQUEST => false,
        Ok(Ok(response)) => {
            // A service that follows the client's deadline fails at the same moment as the gate.
            response.status().is_server_error() && timeouts.has_client_given_up()
                || !upload.is_end_stream() && is_withheld()
        }
        Ok(Err(refusal)) if refusal.status.is_client_error() || refusal.limit.is_some() => {
            refusal.is_after_request
        }
        _ if timeouts.has_client_given_up() => true,
        Ok(Err(_)) => is_withheld(),
        Err(Expired::Route) => exchange.pass.delay() > route.timeout / 2,
        Err(Expired::Other) => false,
    }
}

fn no_endpoint(exchange: &mut Exchange, permit: Option<Permit>) -> ErrorResponse {
    exchange.pass.refund();
    if let Some(permit) = permit {
        permit.finish(throttle::Completion::Failed);
    }
    NoSlot::NoEndpoint.into()
}

/// Waits for a slot of a service with `slots`, and returns its endpoint.
async fn take_slot(
    exchange: &mut Exchange,
    slots: &Arc<Slots>,
    route: &Route,
    affinity: Option<u64>,
    timeouts: &Timeouts,
) -> Result<u64, ErrorResponse> {
    let customer = slot::customer(exchange.pass.identity(), exchange.address);
    let wish = Wish {
        affinity,
        except: None,
    };
    let acquiring = slots.acquire(route.priority, customer, wish, timeouts.client_deadline());
    let acquired = timeouts.restart_after(acquiring).await;
    let slot = acquired.inspect_err(|_| exchange.pass.refund())?;
    Ok(exchange.slot.insert(Box::new(slot)).endpoint)
}

async fn pass_throttle(
    exchange: &mut Exchange,
    throttle: &Arc<Throttle>,
    route: &Route,
    deadline: Instant,
) -> Result<Permit, ErrorResponse> {
    let customer = slot::customer(exchange.pass.identity(), exchange.address);
    let acquired = throttle.acquire(route.priority, customer, deadline).await;
    acquired.map_err(|refusal| {
        exchange.pass.refund();
        NoSlot::Refused(refusal).into()
    })
}

/// Runs a call in its slot, and tells the throttle its outcome.
async fn in_slot<F>(mut slot: Slot, timeouts: &Timeouts, mut call: F) -> F::Output
where
    F: Future<Output = Ending> + Unpin,
{
    let result = if !timeouts.is_extended() {
        slot.during(call).await
    } else if let Ok(result) =
        timeout_at(timeouts.plain_deadline().into(), slot.during(&mut call)).await
    {
        result
    } else {
        // A stream that waits for its first event is no load.
        slot.finish(throttle::Completion::Failed);
        return call.await;
    };
    slot.finish(match &result {
        Ok(Ok(response)) => throttle::completion_of(response.status(), response.headers()),
        Ok(Err(_)) => throttle::Completion::Failed,
        Err(Expired::Route) => throttle::Completion::Overloaded,
        Err(Expired::Other) => throttle::Completion::Abandoned,
    });
    result
}

/// Gives a body its bounds, and its framing towards the service.
fn upload(
    exchange: &mut Exchange,
    route: &Route,
    head: &mut Parts,
    body: Inbound,
    is_stream: bool,
) -> Upload {
    if body.size_hint().exact().is_none() {
        // Without it, hyper would leave out the body of a GET.
        head.headers
            .insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    let max_bytes = if is_stream {
        route.max_grpc_body_bytes
    } else {
        route.max_body_bytes
    };
    let pause = if is_stream && exchange.keeps_quiet_streams() {
        Phase::QuietUpload
    } else {
        Phase::Uploading
    };
    let budget = exchange.client.worker.budget().clone();
    let upload = Upload::new(body, max_bytes, budget, exchange.watch.clone(), pause);
    exchange.upload = upload.report();
    upload
}

/// Decides how long the body of a response may pause, and how the client's connection ends.
fn begin_download(
    exchange: &mut Exchange,
    route: &Route,
    version: Version,
    upload: &Upload,
    response: &mut Response<Content>,
) {
    let is_open_ended =
        matches!(response.body(), Content::Service(body, _) if body.size_hint().exact().is_none());
    let is_lasting =
        is_open_ended && exchange.keeps_quiet_streams() && has_messages(response.headers());
    exchange.pause = if is_lasting {
        Phase::QuietDownload(route.timeout)
    } else {
        Phase::Streaming(route.timeout)
    };
    if is_open_ended && version == Version::HTTP_10 {
        exchange.watch.ends_by_close.set(true);
    }
    exchange
        .watch
        .is_chunked
        .set(is_open_ended && version == Version::HTTP_11);
    // The rest of a refused body may never come, or never be read.
    if !upload.is_end_stream() && !response.status().is_success() {
        response
            .headers_mut()
            .insert(CONNECTION, HeaderValue::from_static("close"));
    }
}

/// Returns true for a response with server-sent events, gRPC or gRPC-Web.
fn has_messages(headers: &HeaderMap) -> bool {
    let found = headers
        .get(CONTENT_TYPE)
        .map_or(&[][..], HeaderValue::as_bytes);
    ["text/event-stream", "application/grpc"]
        .iter()
        .any(|kind| {
            found
                .get(..kind.len())
                .is_some_and(|start| start.eq_ignore_ascii_case(kind.as_bytes()))
        })
}
