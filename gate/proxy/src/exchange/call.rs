//! The attempts of one request at the endpoints of its service.

use std::{
    mem::take,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Instant,
};

use http::{Request, Response, StatusCode, Version, request::Parts};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use weir_admission::Reason;

use super::{
    answer::Content, forward::Protocol, refusal::ErrorResponse, timeouts::Timeouts, upgrade,
};
use crate::{
    body::Inbound,
    grpc,
    upstream::{
        link::{Failure, NoLink},
        pool::{Lease, Pools},
        service::{AttemptResult, Service, Target},
        upload::Upload,
    },
};
use crate::{
    headers,
    hints::Hints,
    simple,
    throttle::{NoSlot, Slot},
};

/// The answers that do not simply go to the client.
const UNCOMMON: [StatusCode; 2] = [
    StatusCode::SWITCHING_PROTOCOLS,
    StatusCode::SERVICE_UNAVAILABLE,
];

pub(super) struct Call<'a> {
    pub(super) pools: &'a Pools,
    pub(super) service: &'a Arc<Service>,
    pub(super) affinity: Option<u64>,
    /// The endpoint of the present attempt.
    pub(super) target: Arc<Target>,
    /// The slot at that endpoint, if the service has `slots`.
    pub(super) slot: &'a mut Option<Box<Slot>>,
    pub(super) timeouts: &'a Timeouts,
    pub(super) protocol: Protocol<'a>,
    pub(super) begun: Instant,
    pub(super) head: &'a mut Parts,
    pub(super) upload: Upload,
    /// True once an endpoint may have processed the request.
    pub(super) is_sent: &'a mut bool,
}

enum Attempt {
    Answered(Response<Inbound>, Lease),
    /// There was no connection, so the request is intact.
    Unsent(NoLink),
    /// The endpoint has declared that it did nothing. A long body is no longer intact.
    Unprocessed {
        is_intact: bool,
    },
    /// The connection ended before the answer. If it was reused, the endpoint may have closed it
    /// just before.
    Broken {
        was_reused: bool,
    },
}

impl Call<'_> {
    /// Sends the request, and once more if that is safe and may help.
    pub(super) async fn run(&mut self) -> Result<Response<Content>, ErrorResponse> {
        // An empty body of HTTP/2 may still grow, and then the service must not have a request.
        if !self.upload.is_end_stream() && self.upload.size_hint().exact() == Some(0) {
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
    ) -> Result<Response<Content>, ErrorResponse> {
        if let Some(next) = self.next_target(&last, is_repeatable) {
            drop(last);
            let stays = next.id == self.target.id;
            last = self.retry(next).await?;
            // The endpoint has closed its connection because it has stopped.
            if stays
                && matches!(last, Attempt::Unsent(_))
                && let Some(other) = self.next_target(&last, false)
            {
                last = self.retry(other).await?;
            }
        }
        let failure = |reason| ErrorResponse::new(StatusCode::BAD_GATEWAY, reason);
        match last {
            Attempt::Answered(response, lease)
                if response.status() != StatusCode::SWITCHING_PROTOCOLS =>
            {
                Ok(relay(response, lease))
            }
            Attempt::Answered(response, lease) => self
                .open_tunnel(response, lease)
                .await
                .ok_or_else(|| failure(Reason::Broken)),
            Attempt::Broken { .. } => Err(failure(Reason::Broken)),
            Attempt::Unprocessed { .. } => Err(failure(Reason::Unprocessed)),
            Attempt::Unsent(NoLink::Unreachable) => Err(failure(Reason::Unreachable)),
            Attempt::Unsent(NoLink::Exhausted) => {
                Err(ErrorResponse::unavailable(Reason::NoConnection, 1)
                    .because("the gate has too many connections to services"))
            }
        }
    }

    async fn retry(&mut self, next: Arc<Target>) -> Result<Attempt, ErrorResponse> {
        self.target = match self.slot.take_if(|slot| slot.endpoint != next.id) {
            Some(slot) => self.change_slot(*slot).await?,
            None => next,
        };
        self.service.retries.fetch_add(1, Relaxed);
        self.attempt(false).await
    }

    /// Gives a slot up, and returns another endpoint once the request has a slot there.
    async fn change_slot(&mut self, slot: Slot) -> Result<Arc<Target>, ErrorResponse> {
        let moving = slot.move_on(self.affinity, self.timeouts.client_deadline());
        let slot = self.timeouts.restart_after(moving).await?;
        let target = self.service.target(slot.endpoint);
        *self.slot = Some(Box::new(slot));
        target
            .filter(|other| self.keeps_bounds_at(other))
            .ok_or_else(|| NoSlot::NoEndpoint.into())
    }

    /// Returns false if the looser bounds of a gRPC stream would reach an endpoint with HTTP/1.1.
    fn keeps_bounds_at(&self, other: &Target) -> bool {
        self.protocol.streams_to(other) || !self.protocol.streams_to(&self.target)
    }

    /// Follows a response with 101, if the service has the whole request and switches to the offered protocol.
    async fn open_tunnel(
        &self,
        mut response: Response<Inbound>,
        lease: Lease,
    ) -> Option<Response<Content>> {
        let Protocol::Upgrade(name) = self.protocol else {
            return None;
        };
        if !self.upload.is_end_stream() || !upgrade::agrees_to(response.headers(), name) {
            return None;
        }
        let upgraded = hyper::upgrade::on(&mut response).await.ok()?;
        headers::clean_answer(response.headers_mut());
        upgrade::set_headers(response.headers_mut(), name);
        Some(response.map(|_| Content::Tunnel(upgraded, lease)))
    }

    /// Returns the endpoint for a second attempt, if one is allowed. A request that was not
    /// processed adds no load, so it needs no budget.
    fn next_target(&self, first: &Attempt, is_repeatable: bool) -> Option<Arc<Target>> {
        let same = || Some(self.target.clone());
        let other = || {
            let other = self
                .service
                .choose(self.affinity, Some(&self.target), Instant::now());
            other.filter(|other| self.keeps_bounds_at(other))
        };
        // The endpoint is not at fault, so a sticky client stays with it, and so does a request with a slot there.
        let any = || match self.affinity.is_some() || self.slot.is_some() {
            true => same(),
            false => other().or_else(same),
        };
        let next = match first {
            Attempt::Unsent(_) => return other(),
            Attempt::Unprocessed { is_intact } => return is_intact.then(any)?,
            Attempt::Answered(response, _)
                if response.status() != StatusCode::SERVICE_UNAVAILABLE =>
            {
                None
            }
            Attempt::Broken { was_reused: true } => any(),
            _ => other(),
        };
        next.filter(|_| is_repeatable && self.service.budget.spend())
    }

    /// Fails if the client's body does. With `keeps_head`, another attempt may follow any result.
    async fn attempt(&mut self, keeps_head: bool) -> Result<Attempt, ErrorResponse> {
        let is_http2 = self.protocol.uses_http2(&self.target);
        let was_sent = *self.is_sent;
        // Each further round has used up a closed connection of the pool.
        let mut attempt = loop {
            let mut lease = match self.pools.lease(&self.target, is_http2).await {
                Ok(lease) => lease,
                Err(cause) => break Attempt::Unsent(cause),
            };
            lease.note_request(&self.head.headers);
            *self.is_sent = true;
            let sent = if let Some(link) = lease.http1()
                && let Some(length) = self.upload.short_length()
                && let Some(request) = simple::encode_request(self.head, length)
                && self.upload.has_arrived()
            {
                link.send_simple(request, self.head, &mut self.upload).await
            } else {
                let sending = lease.send(self.take_request(keeps_head, is_http2));
                sending.await
            };
            let failure = match sent {
                Ok(response) => {
                    self.upload.forget_copy();
                    lease.note_response(response.headers());
                    break Attempt::Answered(response, lease);
                }
                Err(failure) => failure,
            };
            if let Some(error) = self.upload.report().and_then(|report| report.error.get()) {
                return Err(error.into());
            }
            *self.is_sent = was_sent || matches!(failure, Failure::Broken);
            if let Some(attempt) = self.recover(failure, lease.is_reused) {
                break attempt;
            }
        };
        self.record(&mut attempt);
        Ok(attempt)
    }

    /// Restores the request if it can. Returns `None` if the same attempt goes on with another connection.
    fn recover(&mut self, failure: Failure, was_reused: bool) -> Option<Attempt> {
        match failure {
            Failure::Broken => Some(Attempt::Broken { was_reused }),
            Failure::Unsent(head) => {
                (self.head.uri, self.head.headers) = (head.uri, head.headers);
                (!was_reused).then_some(Attempt::Unsent(NoLink::Unreachable))
            }
            Failure::Unprocessed { is_closing } => {
                let is_intact = self.upload.rewind();
                (!(is_intact && is_closing && was_reused))
                    .then_some(Attempt::Unprocessed { is_intact })
            }
        }
    }

    /// Counts an attempt for the health of its endpoint.
    fn record(&self, attempt: &mut Attempt) {
        let outcome = match attempt {
            Attempt::Answered(response, lease) => {
                let is_grpc = self.protocol == Protocol::Grpc;
                if response.status().is_server_error()
                    || is_grpc && grpc::blames_endpoint(response.headers())
                {
                    AttemptResult::ServerError
                } else if is_grpc {
                    return lease.defer_outcome(self.service.clone());
                } else {
                    // Only a failure needs the exact time.
                    return self
                        .service
                        .record(&self.target, AttemptResult::Answered, self.begun);
                }
            }
            Attempt::Unsent(NoLink::Exhausted) | Attempt::Unprocessed { .. } => return,
            Attempt::Unsent(NoLink::Unreachable) => AttemptResult::Unreachable,
            Attempt::Broken { .. } => AttemptResult::Broken,
        };
        self.service.record(&self.target, outcome, Instant::now());
    }

    fn take_request(&mut self, keeps_head: bool, is_http2: bool) -> Request<Upload> {
        let mut request = Request::new(self.upload.clone());
        *request.method_mut() = self.head.method.clone();
        (*request.uri_mut(), *request.headers_mut()) = if keeps_head || is_http2 {
            (self.head.uri.clone(), self.head.headers.clone())
        } else {
            (take(&mut self.head.uri), take(&mut self.head.headers))
        };
        Hints::pass_on(self.head, &mut request);
        if is_http2 {
            self.upload.keep_copy();
        }
        self.upload.pass_expectation(
            &mut request,
            self.head.version == Version::HTTP_11 && !is_http2,
        );
        request
    }
}

/// Turns the answer of a service into that for the client.
fn relay(mut response: Response<Inbound>, lease: Lease) -> Response<Content> {
    headers::clean_answer(response.headers_mut());
    *response.version_mut() = Version::HTTP_11;
    response.map(|body| Content::Service(body, lease))
}
