//! The path of a request: head, route, bans, address limits, authentication, customer limits,
//! throttle, service.
//!
//! A request that the gate forwards, and one that another proxy describes in a subrequest, both pass
//! [`admit`]. They differ only in the source of their head, and in what follows the admission.

mod https;
pub(super) mod plan;
mod preflights;
mod reader;
pub(super) mod rewrite;

use std::{cell::Cell, pin::pin, time::Instant};

use futures::FutureExt as _;
use http::{
    HeaderMap, HeaderValue, Response, StatusCode, Version,
    header::{ALLOW, EXPECT},
    request::Parts,
};
use http_body::Body as _;
use tokio::time::timeout_at;
use weir_model::requests::{Handler, Route};

use self::{
    plan::Plan,
    reader::{Progress, Reader},
};
use super::{
    answer::Content,
    authorize, cors,
    forward::{self, Protocol},
    head,
    refusal::ErrorResponse,
    respond,
    state::Exchange,
    upgrade::Offer,
};
use crate::{body::Inbound, headers, policy::Policy, upstream::upload::UploadError};

/// The proxy that forwards an admitted request.
pub(super) enum Forwarder<'a> {
    /// The gate, which has this body.
    Gate(&'a mut Option<Inbound>),
    /// The sender of a subrequest. The gate sees no response.
    Other,
}

/// A request that has passed bans, authentication and limits.
pub(super) enum Admitted {
    /// It goes to the handler of the route at this position, perhaps with this `X-Forwarded-Prefix`.
    Forward(usize, Option<String>),
    /// It only asks for options, which these headers describe.
    Options(Box<HeaderMap>),
}

pub(super) async fn decide(
    exchange: &mut Exchange,
    head: &mut Parts,
    body: &mut Option<Inbound>,
    is_grpc: bool,
) -> Result<Response<Content>, ErrorResponse> {
    if head.version == Version::HTTP_2 {
        headers::join_cookies(&mut head.headers);
    }
    let host =
        head::check(head).inspect_err(|_| exchange.log_target(&head.method, "", &head.uri))?;
    let is_subrequest = head.uri.path() == authorize::PATH;
    if is_subrequest {
        if exchange.client.peer.may_send_subrequests {
            return Box::pin(authorize::decide(exchange, head)).await;
        }
        authorize::warn_of_unlisted(exchange);
    }
    let host_text = host.to_str().unwrap_or_default();
    exchange.log_target(&head.method, host_text, &head.uri);
    let is_https = https::is_https(&exchange.client, &head.headers);
    let shared = &exchange.client.worker.shared;
    if shared.settings.redirect
        && !is_https
        && !is_subrequest
        && !https::is_acme_challenge(&head.uri)
    {
        let host = if host.is_empty() {
            rewrite::DEFAULT_HOST
        } else {
            host_text
        };
        return https::redirect(host, shared.https_port, &head.uri);
    }
    let offer = Offer::of(head, body.is_some());
    let policy = exchange.policy()?;
    let address = rewrite::remove_forgeable(exchange, &policy, &mut head.headers);

    let (index, prefix) =
        match admit(exchange, &policy, host_text, head, Forwarder::Gate(body)).await? {
            Admitted::Forward(index, prefix) => (index, prefix),
            Admitted::Options(headers) => return Ok(own(StatusCode::NO_CONTENT, *headers)),
        };
    let of_arm = exchange.enrolment.route().cloned();
    let route = of_arm.as_deref().unwrap_or(&policy.requests.routes[index]);
    let service = match &route.handler {
        Handler::Service(position) => *position,
        Handler::Respond(fixed) => return Ok(respond::response(fixed, &head.method, &head.uri)),
    };
    if body
        .as_ref()
        .zip(route.max_body_bytes)
        .is_some_and(|(body, max)| body.size_hint().lower() > max)
    {
        exchange.pass.refund();
        return Err(UploadError::TooLarge.into());
    }
    rewrite::apply_route(&policy, route, prefix, head);
    rewrite::set_forwarded(&policy, head, host, address, is_https);
    head.headers
        .insert(&headers::X_REQUEST_ID, exchange.id.clone());
    exchange.set_route_headers(&policy.headers[index], &head.uri, &mut head.headers)?;
    let protocol = Protocol::of(is_grpc, offer.as_ref(), route);
    forward::forward(exchange, &policy, route, service, head, body, protocol).await
}

/// Finds the route, and applies bans, authentication and limits. `head` gets the target for the service.
pub(super) async fn admit(
    exchange: &mut Exchange,
    policy: &Policy,
    host: &str,
    head: &mut Parts,
    forwarder: Forwarder<'_>,
) -> Result<Admitted, ErrorResponse> {
    let plan = plan::plan(policy, host, head, &mut exchange.route);
    if matches!(plan, Ok(Plan::Preflight(_))) {
        exchange.log_flag("is_preflight");
    }
    if plan.as_ref().is_ok_and(|plan| plan.is_exempt(policy)) {
        policy.rules.refuse_banned(exchange.address)?;
        preflights::count(exchange.address, exchange.begun)?;
    } else {
        let route = plan.as_ref().ok().and_then(Plan::route);
        exchange.log_overriding_methods(head);
        match (forwarder, route) {
            (Forwarder::Gate(body), Some(index)) if policy.rules.reads_body(route) => {
                Box::pin(apply_rules_to_body(
                    exchange, policy, index, host, head, body,
                ))
                .await?;
            }
            (forwarder, _) => {
                let values = exchange.hashed_values(policy, route, host, head);
                exchange.log_values(values);
                apply_rules(exchange, policy, route, host, head, forwarder).await?;
            }
        }
    }
    let options = match plan? {
        Plan::Forward(index, path) => {
            let prefix = rewrite::forwarded_prefix(policy, index, &head.uri);
            exchange.keep_target(&head.uri, policy.headers[index].reads_path);
            rewrite::set_path(&mut head.uri, path)?;
            return Ok(Admitted::Forward(index, prefix));
        }
        Plan::Preflight(cors) => cors::preflight(cors, &head.headers)?,
        Plan::ServerOptions => {
            HeaderMap::from_iter([(ALLOW, HeaderValue::from_static(head::COMMON_METHODS))])
        }
    };
    Ok(Admitted::Options(Box::new(options)))
}

/// Applies bans, authentication and limits; without a route only bans and the address limits.
async fn apply_rules(
    exchange: &mut Exchange,
    policy: &Policy,
    route: Option<usize>,
    host: &str,
    head: &mut Parts,
    forwarder: Forwarder<'_>,
) -> Result<(), ErrorResponse> {
    let (begun, found) = (exchange.begun, exchange.route);
    let decision = 'decided: {
        let arrival = exchange.arrival(route, host, head);
        let mut deciding = pin!(match forwarder {
            Forwarder::Gate(_) => policy.rules.admit(arrival).left_future(),
            Forwarder::Other => policy.rules.authorize(arrival).right_future(),
        });
        // Most decisions are ready at once, and need no timer.
        if let Some(decision) = deciding.as_mut().now_or_never() {
            break 'decided decision;
        }
        let routes = &policy.requests.routes;
        let patience = found.map_or(Route::UNROUTED_TIMEOUT, |index| routes[index].timeout);
        let decision = timeout_at((begun + patience).into(), deciding).await;
        decision.map_err(|_| ErrorResponse::timeout())?
    };
    exchange.take_decision(decision, &head.method, &head.uri)
}

/// Does the same on a route whose limits may read the body. The route's timeout then begins at the end of the body.
async fn apply_rules_to_body(
    exchange: &mut Exchange,
    policy: &Policy,
    index: usize,
    host: &str,
    head: &mut Parts,
    body: &mut Option<Inbound>,
) -> Result<(), ErrorResponse> {
    let (begun, route) = (exchange.begun, &policy.requests.routes[index]);
    let progress = Cell::new(Progress::NotBegun);
    let mut reader = Reader {
        body,
        max_bytes: route.max_body_bytes.unwrap_or(u64::MAX),
        budget: exchange.client.worker.budget().clone(),
        watch: exchange.watch.clone(),
        progress: &progress,
        values: exchange
            .hashed_values(policy, Some(index), host, head)
            .unwrap_or_default(),
    };
    let deadline = || match progress.get() {
        Progress::NotBegun => begun + route.timeout,
        Progress::Reading => Instant::now() + route.timeout,
        Progress::Ended(at) => at + route.timeout,
    };
    let decision = {
        let mut arrival = exchange.arrival(Some(index), host, head);
        arrival.body = Some(&mut reader);
        let mut deciding = pin!(policy.rules.admit(arrival));
        loop {
            match timeout_at(deadline().into(), &mut deciding).await {
                Err(_) if deadline() > Instant::now() => {}
                decided => break decided,
            }
        }
    };
    exchange.log_values(Some(reader.values));
    if let Progress::Ended(at) = progress.get() {
        exchange.body_read_at = Some(at);
        // The client has had the gate's consent.
        head.headers.remove(EXPECT);
    }
    let decision = decision.map_err(|_| ErrorResponse::timeout())?;
    exchange.take_decision(decision, &head.method, &head.uri)
}

pub(super) fn own(status: StatusCode, headers: HeaderMap) -> Response<Content> {
    let mut response = Response::new(Content::default());
    (*response.status_mut(), *response.headers_mut()) = (status, headers);
    response
}
