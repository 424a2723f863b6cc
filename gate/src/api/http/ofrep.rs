//! The evaluation of flags by the OpenFeature Remote Evaluation Protocol 0.3.0.

use http::{
    HeaderMap, HeaderValue, StatusCode,
    header::{ETAG, IF_NONE_MATCH},
};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Map, Value, json};
use weir_gate_experiments::{Evaluation, Flags};
use weir_proxy::Gateway;
use weir_serving::pages::{Response, response};

use super::{JSON, body};

/// The path for all flags. That of one flag has its name as a further segment.
pub(super) const PATH: &str = "/ofrep/v1/evaluate/flags";

const EXAMPLE: &str = r#"{"context":{"targetingKey":"u17"}}"#;

/// The number of hexadecimal digits in an entity tag.
const TAG_DIGITS: usize = 32;

#[derive(Default, Deserialize)]
#[serde(
    default,
    rename_all = "camelCase",
    expecting = "an object with `context`"
)]
struct Call {
    context: Option<Context>,
    /// A common mistake, which would leave all users out of experiments.
    targeting_key: Value,
    /// Other keys have no effect. This field makes the reader check their text too.
    #[serde(flatten)]
    _others: IgnoredAny,
}

#[derive(Default, Deserialize)]
#[serde(
    default,
    rename_all = "camelCase",
    expecting = "an object with `targetingKey` for `context`"
)]
struct Context {
    targeting_key: Value,
    /// Attributes have no effect. Without this field, the reader would accept a list too.
    #[serde(flatten)]
    _attributes: IgnoredAny,
}

/// An error with its status, its code in the protocol, and its description.
struct Failure(StatusCode, &'static str, String);

/// Evaluates the flag whose name is this segment of a path, or else all flags.
pub(super) fn respond(
    gateway: &Gateway,
    segment: Option<&str>,
    headers: &HeaderMap,
    bytes: &[u8],
) -> Response {
    let name = segment.map(|segment| percent_decode_str(segment).decode_utf8_lossy());
    let evaluated = user(bytes).and_then(|user| {
        let missing = || {
            Failure(
                StatusCode::SERVICE_UNAVAILABLE,
                "GENERAL",
                "the gate has no requests file yet".to_owned(),
            )
        };
        let policy = gateway.policy().ok_or_else(missing)?;
        match &name {
            Some(name) => one(&policy.flags, name, user.as_deref()),
            None => Ok(all(&policy.flags, user.as_deref(), headers)),
        }
    });
    evaluated.unwrap_or_else(|Failure(status, code, details)| {
        let mut error = json!({ "errorCode": code, "errorDetails": details });
        if let Some(name) = name {
            error["key"] = name.into();
        }
        response(status, JSON, format!("{error}\n"))
    })
}

/// Returns the user of a call. Without one it gets the values in force, as a request without the unit does.
fn user(bytes: &[u8]) -> Result<Option<String>, Failure> {
    let invalid = |code, details| Failure(StatusCode::BAD_REQUEST, code, details);
    let call: Call = match bytes {
        [] => Call::default(),
        _ => body::parse(bytes, EXAMPLE).map_err(|details| {
            match body::parse::<Map<_, _>>(bytes, EXAMPLE) {
                Ok(_) => invalid("INVALID_CONTEXT", details),
                Err(_) => invalid("PARSE_ERROR", details),
            }
        })?,
    };
    let key = &call.context.unwrap_or_default().targeting_key;
    // Pages send an empty key until their user has logged in.
    let key = if key == "" { &Value::Null } else { key };
    if key.is_null() && !call.targeting_key.is_null() {
        return Err(invalid(
            "INVALID_CONTEXT",
            format!("`targetingKey` must be inside `context`, as in {EXAMPLE}"),
        ));
    }
    Ok(body::name("targetingKey", key)
        .map_err(|details| invalid("INVALID_CONTEXT", details))?
        .map(Into::into))
}

fn one(flags: &Flags, name: &str, user: Option<&str>) -> Result<Response, Failure> {
    let evaluation = flags.evaluate(name, user).ok_or_else(|| {
        let details = format!("the requests file has no [[flag]] with the name {name:?}");
        Failure(StatusCode::NOT_FOUND, "FLAG_NOT_FOUND", details)
    })?;
    Ok(response(StatusCode::OK, JSON, object(&evaluation) + "\n"))
}

fn all(flags: &Flags, user: Option<&str>, headers: &HeaderMap) -> Response {
    let objects = flags
        .names()
        .filter_map(|name| Some(object(&flags.evaluate(name, user)?)));
    let text = format!("{{\"flags\":[{}]}}\n", Vec::from_iter(objects).join(","));
    let tag = format!(
        "\"{}\"",
        &blake3::hash(text.as_bytes()).to_hex()[..TAG_DIGITS]
    );
    let is_known = headers
        .get_all(IF_NONE_MATCH)
        .iter()
        .any(|known| known.to_str().is_ok_and(|known| known.contains(&tag)));
    let mut reply = if is_known {
        response(StatusCode::NOT_MODIFIED, JSON, "")
    } else {
        response(StatusCode::OK, JSON, text)
    };
    reply
        .headers_mut()
        .extend(HeaderValue::try_from(tag).map(|tag| (ETAG, tag)));
    reply
}

/// Formats an evaluation. No name has a character that needs an escape.
fn object(Evaluation { flag, value, split }: &Evaluation<'_>) -> String {
    let reason = match split {
        Some([experiment, arm]) => {
            format!(r#""SPLIT","variant":"{arm}","metadata":{{"experiment":"{experiment}"}}"#)
        }
        // The provider for Python fails without a variant. No arm has the empty name.
        None => r#""STATIC","variant":"""#.to_owned(),
    };
    format!(
        r#"{{"key":"{flag}","value":{},"reason":{reason}}}"#,
        value.json
    )
}
