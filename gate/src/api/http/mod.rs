//! The HTTP port. `openapi.json` describes it, and a test compares the two.

mod body;
mod connection;
mod guards;
mod ofrep;
mod problem;
pub(super) mod track;

use bytes::Bytes;
use http::{Request, StatusCode, header::ALLOW, request::Parts};
use weir_admission::{CallDecision, may_leave_state};
use weir_serving::{
    listen::{Closing, Stream},
    pages::{Response, response},
};

use self::{body::Body, connection::Timeouts, problem::Problem};
use super::Api;

const JSON: &str = "application/json";
const DESCRIPTION: &str = include_str!("openapi.json");
const DESCRIPTION_PATH: &str = "/openapi.json";
const RESET_PATH: &str = "/v1/reset";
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
    Reset,
    Track,
    /// The flag with this name, or all.
    Flags(Option<&'p str>),
}

impl<'p> Target<'p> {
    fn of(path: &'p str) -> Option<Self> {
        match path.strip_prefix(ofrep::PATH) {
            Some("") => Some(Self::Flags(None)),
            Some(rest) => Some(Self::Flags(Some(rest.strip_prefix('/')?))),
            None if path == RESET_PATH => Some(Self::Reset),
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
        Target::Reset => return Box::pin(reset(api, body)).await,
        Target::Track => {
            api.track(body).await?;
            return Ok(response(StatusCode::ACCEPTED, JSON, "{}\n"));
        }
        Target::Flags(name) => return Ok(ofrep::respond(&api.gateway, name, &head.headers, body)),
    };
    let decision = decide(api, call, &Body::parse(body)?).await?;
    let mut json = serde_json::to_vec(&decision).unwrap_or_default();
    json.push(b'\n');
    let mut response = response(StatusCode::OK, JSON, json);
    response.headers_mut().extend(decision.headers());
    Ok(response)
}

async fn decide(api: &Api, call: Call, body: &Body<'_>) -> Result<CallDecision, Problem> {
    let (subject, fields) = body.split(match call {
        Call::Take | Call::Peek => "action",
        Call::Settle | Call::Cancel => "ticket",
    })?;
    let decision = match call {
        Call::Take if may_leave_state(&fields) => api.take(subject, &fields, None).await,
        Call::Take => api.gateway.take(subject, &fields, None).await,
        Call::Peek => Box::pin(api.gateway.peek(subject, &fields)).await,
        Call::Settle => api.settle(subject, &fields).await,
        Call::Cancel => api.cancel(subject, &fields).await,
    };
    decision.map_err(Problem::from)
}

async fn reset(api: &Api, body: &[u8]) -> Result<Response, Problem> {
    let body = Body::parse(body)?;
    let (action, fields) = body.split("action")?;
    let limits = api.reset(action, &fields).await?;
    Ok(response(
        StatusCode::OK,
        JSON,
        format!("{{\"reset\":{limits}}}\n"),
    ))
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
        "unknown path; expected {calls}, {RESET_PATH}, {}, {flags}, {flags}/NAME or {DESCRIPTION_PATH}",
        track::PATH,
        flags = ofrep::PATH
    );
    Problem::new(StatusCode::NOT_FOUND, detail)
}
