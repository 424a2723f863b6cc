//! `/v1/track`: an outcome of a user, for the metrics of experiments.

use std::sync::atomic::Ordering::Relaxed;

use http::StatusCode;
use serde::Deserialize;
use serde_json::Value;
use weir_gate_experiments::Outbox;
use weir_serving::pages::{Response, response};

use super::{JSON, body, problem::Problem};

pub(super) const PATH: &str = "/v1/track";

const EXAMPLE: &str = r#"{"event":"purchase","user":"u17","amount":49.9}"#;

/// A body. An unknown key is an error, since a misspelt `amount` would count as zero.
#[derive(Default, Deserialize)]
#[serde(
    default,
    deny_unknown_fields,
    expecting = "an object with `event`, `user` and perhaps `amount`"
)]
struct Call {
    event: Value,
    user: Value,
    amount: Value,
}

pub(super) fn respond(outbox: &Outbox, bytes: &[u8]) -> Result<Response, Problem> {
    if outbox.awaits_node.load(Relaxed) {
        return Err(Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "the gate has not received the experiments from its node yet; send the outcome again later",
        ));
    }
    record(outbox, bytes).map_err(Problem::bad_request)?;
    Ok(response(StatusCode::ACCEPTED, JSON, "{}\n"))
}

fn record(outbox: &Outbox, bytes: &[u8]) -> Result<(), String> {
    let call: Call = body::parse(bytes, EXAMPLE)?;
    let required = |key, value| {
        body::name(key, value)?
            .ok_or_else(|| format!("the body has no `{key}`; send an object such as {EXAMPLE}"))
    };
    outbox.track(
        &required("event", &call.event)?,
        &required("user", &call.user)?,
        amount(&call.amount)?,
    );
    Ok(())
}

/// Accepts a number in a string too, since many languages write decimal types in this way.
fn amount(value: &Value) -> Result<f64, &'static str> {
    let number = match value {
        Value::Null => Some(0.0),
        Value::String(text) => text.parse().ok(),
        other => other.as_f64(),
    };
    number
        .filter(|number| (0.0..f64::INFINITY).contains(number))
        .ok_or("`amount` must be a number that is not negative, like 49.9")
}
