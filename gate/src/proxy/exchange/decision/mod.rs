//! The path of a request: head, route, bans, address limits, authentication, customer limits,
//! throttle, service.

use std::{borrow::Cow, pin::pin};

use futures::FutureExt as _;
use http::{
    HeaderMap, HeaderValue, Response, StatusCode, Uri, Version,
    header::{HOST, LOCATION},
    request::Parts,
    uri::PathAndQuery,
};
use http_body::Body as _;
use hyper::body::Incoming;
use tokio::time::timeout_at;
use weir_gate_core::routing::{Match, host_name, normalize_path, strip_prefix};
use weir_model::requests::{Cors, Route};

use super::{
    answer::Content,
    authorize::{self, Question},
    cors,
    forward::{self, Protocol},
    head,
    headers::{self, X_FORWARDED_FOR, X_FORWARDED_HOST, X_FORWARDED_PROTO, X_REQUEST_ID},
    refusal::Refusal,
    state::{Client, Exchange},
};
use crate::proxy::client::address;
use crate::proxy::policy::Policy;
use crate::proxy::upstream::upload::UploadError;

const HTTPS_PORT: u16 = 443;

/// The next step of a request with a sound head.
enum Plan<'a> {
    /// It goes to the service of this route, perhaps with another path.
    Forward(usize, Option<Uri>),
    /// The gate answers the preflight of a browser.
    Preflight(&'a Cors),
}

pub(super) async fn decide(
    exchange: &mut Exchange,
    head: &mut Parts,
    body: &mut Option<Incoming>,
    is_grpc: bool,
) -> Result<Response<Content>, Refusal> {
    let host =
        head::check(head).inspect_err(|_| exchange.log_target(&head.method, "", &head.uri))?;
    let host_text = host.to_str().unwrap_or_default();
    let client = exchange.client.clone();
    let (settings, peer) = (&client.worker.shared.settings, &client.peer);
    let is_question = head.uri.path() == authorize::PATH;
    if is_question && peer.is_trusted {
        let question = Question::read(&head.headers)?;
        return Box::pin(question.decide(exchange, &mut head.headers)).await;
    }
    exchange.log_target(&head.method, host_text, &head.uri);
    let is_https = is_https(&client, &head.headers);
    if settings.redirect && !is_https && !is_question {
        return redirect(host_text, client.worker.shared.https_port, &head.uri);
    }
    let protocol = Protocol::of(head, is_grpc, body.is_some());
    let address = if exchange.address == peer.address {
        peer.text.clone()
    } else {
        address::to_header(exchange.address)
    };
    headers::clean_request(&mut head.headers, &address, &settings.client_header);

    let policy = exchange.policy()?;
    let plan = if is_question {
        Err(Refusal::not_found())
    } else {
        plan(exchange, &policy, host_text, head)
    };
    let route = match plan {
        Ok(Plan::Forward(index, _)) => Some(index),
        _ => None,
    };
    admit(exchange, &policy, route, head).await?;
    let (index, uri) = match plan? {
        Plan::Forward(index, uri) => (index, uri),
        Plan::Preflight(cors) => {
            return Ok(own(
                StatusCode::NO_CONTENT,
                cors::preflight(cors, &head.headers)?,
            ));
        }
    };
    let of_arm = exchange.enrolment.route().cloned();
    let route = of_arm.as_deref().unwrap_or(&policy.requests.routes[index]);
    if body
        .as_ref()
        .zip(route.max_body_bytes)
        .is_some_and(|(body, max)| body.size_hint().lower() > max)
    {
        exchange.pass.refund();
        return Err(UploadError::TooLarge.into());
    }

    if let Some(uri) = uri {
        head.uri = uri;
    }
    remove_route_headers(&policy, route, &mut head.headers);
    if head.version == Version::HTTP_2 {
        headers::join_cookies(&mut head.headers);
        head.headers.insert(HOST, host.clone());
    }
    let scheme = HeaderValue::from_static(if is_https { "https" } else { "http" });
    head.headers.insert(&X_FORWARDED_FOR, address);
    head.headers.insert(&X_FORWARDED_HOST, host);
    head.headers.insert(&X_FORWARDED_PROTO, scheme);
    head.headers.insert(&X_REQUEST_ID, exchange.id.clone());
    exchange.pass.set_request_headers(&mut head.headers);
    forward::forward(exchange, &policy, route, head, body, protocol).await
}

/// Finds the route. A preflight takes that of the method it asks for, if that route has `cors`.
fn plan<'a>(
    exchange: &mut Exchange,
    policy: &'a Policy,
    host: &str,
    head: &Parts,
) -> Result<Plan<'a>, Refusal> {
    let path = normalize_path(head.uri.path()).map_err(Refusal::malformed)?;
    let routes = &policy.requests.routes;
    if let Some(method) = cors::asked_method(head)
        && let Match::Route(index) = policy.table.find(host, method, &path)
        && let Some(cors) = &routes[index].cors
    {
        exchange.route = Some(index);
        return Ok(Plan::Preflight(cors));
    }
    let index = exchange.take_route(policy.table.find(host, head.method.as_str(), &path))?;
    let target = match (&routes[index].strip_prefix, &path) {
        (Some(prefix), _) => strip_prefix(&path, prefix),
        (None, Cow::Owned(path)) => path,
        (None, Cow::Borrowed(_)) => {
            let is_absolute = head.uri.authority().is_some();
            let relative = head.uri.path_and_query().filter(|_| is_absolute);
            return Ok(Plan::Forward(index, relative.cloned().map(Uri::from)));
        }
    };
    let target = match head.uri.query() {
        Some(query) => [target, "?", query].concat(),
        None => target.to_owned(),
    };
    let target = PathAndQuery::try_from(target).map_err(Refusal::malformed)?;
    Ok(Plan::Forward(index, Some(target.into())))
}

/// Applies bans, authentication and limits; without a route only bans and the address limits.
async fn admit(
    exchange: &mut Exchange,
    policy: &Policy,
    route: Option<usize>,
    head: &mut Parts,
) -> Result<(), Refusal> {
    let (begun, found) = (exchange.begun, exchange.route);
    let decision = 'decided: {
        let arrival = exchange.arrival(route, &mut head.uri, &mut head.headers);
        let mut deciding = pin!(policy.rules.admit(arrival));
        // Most decisions are ready at once, and need no timer.
        if let Some(decision) = deciding.as_mut().now_or_never() {
            break 'decided decision;
        }
        let routes = &policy.requests.routes;
        let patience = found.map_or(Route::UNROUTED_TIMEOUT, |index| routes[index].timeout);
        let decision = timeout_at((begun + patience).into(), deciding).await;
        decision.map_err(|_| Refusal::timeout())?
    };
    exchange.take_decision(decision, &head.method, &head.uri)
}

fn remove_route_headers(policy: &Policy, route: &Route, headers: &mut HeaderMap) {
    if !policy.reserved.is_empty() {
        headers::remove_where(headers, |name| policy.reserved.contains(name));
    }
    let changes = &route.request_headers;
    let names = changes
        .set
        .iter()
        .map(|(name, _)| name)
        .chain(&changes.remove);
    for name in names.filter(|name| *name != HOST.as_str()) {
        headers.remove(name);
    }
}

/// Returns true if the client uses TLS, to the gate or to a trusted proxy.
fn is_https(client: &Client, headers: &HeaderMap) -> bool {
    let told = client
        .peer
        .is_trusted
        .then(|| head::tokens(headers, &X_FORWARDED_PROTO).last());
    told.flatten().map_or(client.peer.is_tls, |scheme| {
        scheme.eq_ignore_ascii_case(b"https")
    })
}

fn redirect(host: &str, port: Option<u16>, uri: &Uri) -> Result<Response<Content>, Refusal> {
    let port = port
        .filter(|&port| port != HTTPS_PORT)
        .map(|port| format!(":{port}"));
    let target = uri.path_and_query().map(PathAndQuery::as_str);
    let target = target
        .filter(|target| target.starts_with('/'))
        .unwrap_or("/");
    let location = format!(
        "https://{}{}{target}",
        host_name(host),
        port.unwrap_or_default()
    );
    let location = location.try_into().map_err(Refusal::malformed)?;
    Ok(own(
        StatusCode::PERMANENT_REDIRECT,
        HeaderMap::from_iter([(LOCATION, location)]),
    ))
}

fn own(status: StatusCode, headers: HeaderMap) -> Response<Content> {
    let mut response = Response::new(Content::default());
    (*response.status_mut(), *response.headers_mut()) = (status, headers);
    response
}

impl Exchange {
    /// Notes the result of the look-up, and returns the position of the route.
    pub(super) fn take_route(&mut self, found: Match<'_>) -> Result<usize, Refusal> {
        match found {
            Match::Route(index) => Ok(*self.route.insert(index)),
            Match::NotFound => Err(Refusal::not_found()),
            Match::MethodNotAllowed { routes } => {
                self.route = routes.first().map(|(index, _)| *index);
                let methods = routes.iter().flat_map(|(_, methods)| methods);
                let mut methods = Vec::from_iter(methods.map(String::as_str));
                methods.sort_unstable();
                Err(Refusal::not_allowed(&methods.join(", ")))
            }
        }
    }
}
