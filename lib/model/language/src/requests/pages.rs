//! The bodies that the gate sends in place of its usual ones: `error` of a route, and `refusal` of a limit.

use weir_model::{requests::ErrorPage, shared::Shared};

use super::headers::{DEFAULT_CONTENT_TYPE, media_type};
use crate::{Diagnostic, Value};

/// Maximum size of a body. A flood gets it for each request.
const MAX_BODY_BYTES: usize = 16_384;

/// The advice for the mistakes in one kind of body.
pub(super) struct Advice {
    pub(super) for_placeholder: &'static str,
    pub(super) for_json: &'static str,
}

/// Reads `error`. `false` is the way to have none in spite of `[defaults]`.
pub(super) fn error(value: &Value<'_>) -> Option<Option<Shared<ErrorPage>>> {
    const ADVICE: Advice = Advice {
        for_placeholder: "the only placeholder is {status}",
        for_json: "{status} becomes a number",
    };
    if value.written() == "false" {
        return Some(None);
    }
    if value.is_string() || value.is_number() || value.is_list() {
        value.error(Diagnostic::new("\"error\" is a table with a body").suggest(
            "write it like `error = { content_type = \"text/html\", body = \"<p>{status}</p>\" }`",
        ));
        return None;
    }
    let mut table = value.table()?;
    let content_type = table.optional_as("content_type", |value| value.parsed(media_type));
    let text = table.required("body", "\"{status}: please try again later.\"");
    table.misplaced(&[("headers", "`response_headers` of the [[route]]")]);
    table.finish();
    let text = text?;
    let page = ErrorPage {
        body: text.parsed(body)?,
        content_type: content_type?.unwrap_or_else(|| DEFAULT_CONTENT_TYPE.to_string()),
    };
    check(&text, &page.fill(503), &page.content_type, &ADVICE);
    Some(Some(Shared::new(page)))
}

pub(super) fn body(text: &str) -> Result<String, Diagnostic> {
    if text.len() > MAX_BODY_BYTES {
        return Err(Diagnostic::new(format!(
            "the body has {} bytes, expected at most {MAX_BODY_BYTES}",
            text.len()
        )));
    }
    Ok(text.to_string())
}

/// Warns of an unknown placeholder in a `filled` body, or of a body that does not have its stated type.
pub(super) fn check(place: &Value<'_>, filled: &str, content_type: &str, advice: &Advice) {
    let is_word = |text: &&str| {
        !text.is_empty()
            && text
                .bytes()
                .all(|byte| byte.is_ascii_alphabetic() || b"-_".contains(&byte))
    };
    let mut in_braces = filled
        .split('{')
        .skip(1)
        .filter_map(|rest| Some(rest.split_once('}')?.0));
    if let Some(word) = in_braces.find(|text| is_word(text) || text.starts_with("secret:")) {
        let message = format!("\"{{{}}}\" is sent as it is written", word.escape_debug());
        return place.warning(Diagnostic::new(message).suggest(advice.for_placeholder));
    }
    match serde_json::from_str::<serde_json::Value>(filled) {
        Err(error) if content_type.contains("json") => place.warning(
            Diagnostic::new(format!("the body is not JSON: {error}")).suggest(advice.for_json),
        ),
        Ok(json) if json.is_object() && content_type == DEFAULT_CONTENT_TYPE => place.warning(
            Diagnostic::new("this JSON is sent as plain text")
                .suggest("add `content_type = \"application/json\"`"),
        ),
        _ => {}
    }
}
