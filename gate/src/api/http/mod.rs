//! The HTTP port. `openapi.json` describes it, and a test compares the two.

mod body;
mod connection;
mod guards;
mod ofrep;
mod problem;
mod track;

use bytes::Bytes;
use http::{Request, StatusCode, header::ALLOW, request::Parts};
use weir_admission::CallDecision;
use weir_proxy::Gateway;
use weir_serving::{
    listen::{Closing, Stream},
    pages::{Response, response},
};

use self::{body::Body, connection::Timeouts, problem::Problem};
use super::Api;

const JSON: &str = "application/json";
const DESCRIPTION: &str = include_str!("openapi.json");
const DESCRIPTION_PATH: &str = "/openapi.json";
const CALLS: [(&str, Call); 4] = [
    ("/v1/take", Call::Take),
    ("/v1/peek", Call::Peek),
    ("/v1/settle", Call::Settle),
    ("/v1/cancel", Call::Cancel),
];

#[derive(Clone, Copy)]
enum Call {
    Take,
    Peek,
    Settle,
    Cancel,
}

/// The meaning of a path.
enum Target<'p> {
    Decision(Call),
    Track,
    /// The flag with this name, or all.
    Flags(Option<&'p str>),
}

impl<'p> Target<'p> {
    fn of(path: &'p str) -> Option<Self> {
        match path.strip_prefix(ofrep::PATH) {
            Some("") => Some(Self::Flags(None)),
            Some(rest) => Some(Self::Flags(Some(rest.strip_prefix('/')?))),
            None if path == track::PATH => Some(Self::Track),
            None => CALLS
                .into_iter()
                .find_map(|(known, call)| (known == path).then_some(Self::Decision(call))),
        }
    }
}

/// Serves one connection.
pub(super) async fn connection(stream: Stream, api: Api, closing: Closing) {
    let api = &api;
    let respond = |request: Request<Bytes>| async move {
        let (head, body) = request.into_parts();
        respond(api, &head, &body)
            .await
            .unwrap_or_else(Problem::into_response)
    };
    connection::serve(stream, respond, Timeouts::USUAL, closing).await;
}

async fn respond(api: &Api, head: &Parts, body: &[u8]) -> Result<Response, Problem> {
    let path = head.uri.path();
    if path == DESCRIPTION_PATH {
        check_method(head, "GET, HEAD")?;
        return Ok(response(StatusCode::OK, JSON, DESCRIPTION));
    }
    let target = Target::of(path).ok_or_else(not_found)?;
    check_method(head, "POST")?;
    guards::check(head, api.token.as_ref())?;
    let call = match target {
        Target::Decision(call) => call,
        Target::Track => return track::respond(&api.outbox, body),
        Target::Flags(name) => return Ok(ofrep::respond(&api.gateway, name, &head.headers, body)),
    };
    let decision = decide(&api.gateway, call, &Body::parse(body)?).await?;
    let mut json = serde_json::to_vec(&decision).unwrap_or_default();
    json.push(b'\n');
    let mut response = response(StatusCode::OK, JSON, json);
    response.headers_mut().extend(decision.headers());
    Ok(response)
}

async fn decide(gateway: &Gateway, call: Call, body: &Body<'_>) -> Result<CallDecision, Problem> {
    let (subject, fields) = body.split(match call {
        Call::Take | Call::Peek => "action",
        Call::Settle | Call::Cancel => "ticket",
    })?;
    let decision = match call {
        Call::Take => gateway.take(subject, &fields).await,
        Call::Peek => gateway.peek(subject, &fields).await,
        Call::Settle => gateway.admission().settle(subject, &fields),
        Call::Cancel => gateway.admission().cancel(subject, &fields),
    };
    decision.map_err(|error| Problem::bad_request(error.to_string()))
}

fn check_method(head: &Parts, allowed: &'static str) -> Result<(), Problem> {
    if allowed.split(", ").any(|method| head.method == method) {
        return Ok(());
    }
    let detail = format!("the method is {}, expected {allowed}", head.method);
    Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, detail).with(ALLOW, allowed))
}

fn not_found() -> Problem {
    let calls = CALLS.map(|(path, _)| path).join(", ");
    let detail = format!(
        "unknown path; expected {calls}, {}, {flags}, {flags}/NAME or {DESCRIPTION_PATH}",
        track::PATH,
        flags = ofrep::PATH
    );
    Problem::new(StatusCode::NOT_FOUND, detail)
}
