//! `/v1/track`: an outcome of a user, for the metrics of experiments.

use std::sync::atomic::Ordering::Relaxed;

use serde::Deserialize;
use serde_json::Value;
use weir_admission::{
    CallError,
    repetitions::{Claim, Digest, MAX_KEY_BYTES},
};
use weir_proto::gate::v1::CallReply;

use super::body;
use crate::api::Api;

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
    idempotency_key: Value,
}

/// Records the outcome in a body, unless it is a repetition.
pub(in crate::api) async fn record(api: &Api, bytes: &[u8]) -> Result<(), CallError> {
    if api.outbox.awaits_node.load(Relaxed) {
        return Err(CallError::Other {
            message: "the gate has not received the experiments from its node yet; send the outcome again later".to_owned(),
            is_temporary: true,
        });
    }
    let call: Call = body::parse(bytes, EXAMPLE).map_err(invalid)?;
    let required = |key, value| {
        let name = body::name(key, value).map_err(invalid)?;
        name.ok_or_else(|| {
            invalid(format!(
                "the body has no `{key}`; send an object such as {EXAMPLE}"
            ))
        })
    };
    let event = required("event", &call.event)?;
    let user = required("user", &call.user)?;
    let amount = amount(&call.amount).map_err(invalid)?;
    let key = body::text("idempotency_key", &call.idempotency_key)
        .map_err(invalid)?
        .unwrap_or_default();
    if key.len() > MAX_KEY_BYTES {
        return Err(CallError::LongKey(key.len()));
    }
    if !key.is_empty() {
        // The event and the user take the places of a call's action and customer.
        let id = Digest::of(["track", &event, &user, &key].map(str::as_bytes));
        let fingerprint = Digest::of([&amount.to_le_bytes()[..]]);
        match api
            .gateway
            .admission()
            .repetitions()
            .claim(id, fingerprint)
            .await?
        {
            Claim::Repeated(_) => return Ok(()),
            Claim::First(first) => first.store(&CallReply::default()),
        }
    }
    api.outbox.track(&event, &user, amount);
    Ok(())
}

fn invalid(message: impl Into<String>) -> CallError {
    CallError::Other {
        message: message.into(),
        is_temporary: false,
    }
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
