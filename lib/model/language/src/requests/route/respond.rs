//! The key `respond`.

use weir_model::requests::FixedResponse;

use crate::{
    Diagnostic, Value,
    requests::{
        headers::{DEFAULT_CONTENT_TYPE, media_type},
        web,
    },
};

/// Maximum length of `body`.
const MAX_BODY_BYTES: usize = 64_000;
const REDIRECTS: [u16; 5] = [301, 302, 303, 307, 308];
/// Further statuses with which a location has a meaning.
const WITH_OPTIONAL_LOCATION: [u16; 3] = [201, 202, 300];
const WITHOUT_BODY: [u16; 3] = [204, 205, 304];

pub(super) fn read(value: &Value<'_>) -> Option<FixedResponse> {
    let mut table = value.table()?;
    let location = table.optional_as("location", |value| value.parsed(location));
    let example = if location == Some(None) { "200" } else { "302" };
    let status = table.required("status", example);
    let status = status.and_then(|value| u16::try_from(value.integer(200..=599)?).ok());
    let body = table.optional_as("body", |value| value.parsed(body));
    let content_type = table.optional_as("content_type", |value| value.parsed(media_type));
    table.misplaced(&[("headers", "`response_headers`")]);
    table.finish();
    let body = body?;
    let default_type = body.is_some().then(|| DEFAULT_CONTENT_TYPE.to_string());
    let response = FixedResponse {
        status: status?,
        location: location?,
        content_type: content_type?.or(default_type),
        body: body.unwrap_or_default().to_string(),
    };
    if let Some((problem, advice)) = contradiction(&response, body.is_some()) {
        value.error(Diagnostic::new(problem).suggest(advice));
    }
    Some(response)
}

/// Returns the problem and the advice if the keys do not fit together.
fn contradiction(response: &FixedResponse, has_body: bool) -> Option<(&'static str, &'static str)> {
    let status = &response.status;
    let has_location = response.location.is_some();
    let is_redirect = REDIRECTS.contains(status);
    Some(if has_location && has_body {
        (
            "`respond` has either `location` or `body`",
            "remove one of them",
        )
    } else if is_redirect && !has_location {
        (
            "a redirect needs `location`",
            "add `location = \"https://example.net/\"`",
        )
    } else if has_location && !is_redirect && !WITH_OPTIONAL_LOCATION.contains(status) {
        (
            "clients follow no `location` with this status",
            "write 301, 302, 303, 307 or 308",
        )
    } else if !response.body.is_empty() && WITHOUT_BODY.contains(status) {
        (
            "a response with this status has no body",
            "remove `body`, or write `status = 200`",
        )
    } else if response.content_type.is_some() && !has_body {
        (
            "`content_type` needs `body`",
            "add `body`, or remove `content_type`",
        )
    } else {
        return None;
    })
}

fn location(text: &str) -> Result<String, Diagnostic> {
    let text = web::bounded(text)?;
    let base = text.strip_suffix(FixedResponse::URI);
    if base.unwrap_or(text).contains(['{', '$']) {
        return Err(Diagnostic::new(
            "only a final {uri} is filled in, with the request's path and query",
        )
        .suggest("write it like \"https://example.net{uri}\", and \"$\" as \"%24\""));
    }
    // Without a fixed host, the client's path could name one.
    if base.is_some_and(|base| {
        web::url(base).is_err() || base.ends_with('/') || base.contains(['?', '#'])
    }) {
        return Err(Diagnostic::new(
            "{uri} must follow a URL with a host, and without a final slash or a query",
        )
        .suggest("write it like \"https://example.net{uri}\""));
    }
    if !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(
            web::is_not(text, "a URL").suggest("percent-encode blanks and letters outside ASCII")
        );
    }
    if !text.starts_with('/') && !text.contains(':') {
        return Err(web::is_not(text, "a URL or an absolute path")
            .suggest(format!("write \"https://{text}\" or \"/{text}\"")));
    }
    Ok(text.to_string())
}

fn body(text: &str) -> Result<&str, Diagnostic> {
    if text.len() > MAX_BODY_BYTES {
        let message = format!(
            "`body` has {} bytes, expected at most {MAX_BODY_BYTES}",
            text.len()
        );
        return Err(Diagnostic::new(message).suggest("let a service send it"));
    }
    if text.contains("{secret:") {
        return Err(
            Diagnostic::new("`body` is a fixed text, in which nothing is filled in")
                .suggest("a secret can only stand in `request_headers`"),
        );
    }
    Ok(text)
}
