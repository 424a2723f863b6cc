//! The keys `count` and `refusal`.

use std::{
    format,
    string::{String, ToString},
    vec::Vec,
};

use crate::{
    file::{
        Diagnostic, Value,
        requests::{
            headers::{DEFAULT_CONTENT_TYPE, media_type},
            language::MAX_LIST,
            web,
        },
    },
    requests::{RefusalTemplate, Statuses},
};

/// Maximum size of a refusal's body. A flood gets it for each request.
const MAX_BODY_BYTES: usize = 16_384;

pub(super) fn statuses(value: &Value<'_>) -> Option<Vec<Statuses>> {
    if value.is_number() || value.is_string() || value.is_list() {
        value.error(
            Diagnostic::new("\"count\" is a table with the statuses that cost something")
                .suggest("write it like `count = { status = [401, \"5xx\"] }`; the amount belongs in `rate` or `quota`"),
        );
        return None;
    }
    let mut table = value.table()?;
    let list = table.required("status", "[401, 403]");
    table.finish();
    list?
        .not_empty("remove \"count\" to count every status")?
        .each(MAX_LIST, |element| match element.is_string() {
            true => element.parsed(status_text),
            false => u16::try_from(element.integer(101..=599)?)
                .ok()
                .map(Statuses::One),
        })
}

fn status_text(text: &str) -> Result<Statuses, Diagnostic> {
    let word = text.trim().to_ascii_lowercase();
    match (word.strip_suffix("xx").map(str::parse), word.parse()) {
        (Some(Ok(digit @ 1..=5)), _) => Ok(Statuses::Class(digit)),
        (_, Ok(status @ 101..=599)) => Ok(Statuses::One(status)),
        _ => Err(web::is_not(text, "a status")
            .suggest("write a number like 401, or a class like \"4xx\"")),
    }
}

pub(super) fn refusal(value: &Value<'_>) -> Option<RefusalTemplate> {
    let mut table = value.table()?;
    let status = table.optional_as("status", |value| refusal_status(&value));
    let content_type = table.optional_as("content_type", |value| value.parsed(media_type));
    let body_value = match (status, &content_type) {
        (Some(None), _) | (_, Some(Some(_))) => {
            table.required("body", "\"Try again in {retry_after} s.\"")
        }
        _ => table.optional("body"),
    };
    table.misplaced(&[("headers", "`response_headers` of a [[route]]")]);
    table.finish();
    let body = super::if_present(&body_value, |value| value.parsed(body))?;
    let default_type = body.is_some().then(|| DEFAULT_CONTENT_TYPE.to_string());
    let template = RefusalTemplate {
        status: status?,
        content_type: content_type?.or(default_type).unwrap_or_default(),
        body,
    };
    if let Some((value, doubt)) = body_value.zip(doubt_about(&template)) {
        value.warning(doubt);
    }
    Some(template)
}

fn refusal_status(value: &Value<'_>) -> Option<u16> {
    let status = value.integer(100..=599)?;
    if !matches!(status, 400..=499 | 503) {
        value.error(Diagnostic::new(
            "a refusal has a status from 400 to 499, or 503",
        ));
    }
    status.try_into().ok()
}

fn body(text: &str) -> Result<String, Diagnostic> {
    if text.len() > MAX_BODY_BYTES {
        return Err(Diagnostic::new(format!(
            "the body has {} bytes, expected at most {MAX_BODY_BYTES}",
            text.len()
        )));
    }
    Ok(text.to_string())
}

/// Finds an unknown placeholder, or a body that does not have its stated type.
fn doubt_about(template: &RefusalTemplate) -> Option<Diagnostic> {
    let filled = template.fill("name", 1)?;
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
        return Some(
            Diagnostic::new(format!(
                "\"{{{}}}\" is sent as it is written",
                word.escape_debug()
            ))
            .suggest("the placeholders are {limit} and {retry_after}"),
        );
    }
    match serde_json::from_str::<serde_json::Value>(&filled) {
        Err(error) if template.content_type.contains("json") => Some(
            Diagnostic::new(format!("the body is not JSON: {error}"))
                .suggest("{limit} needs quotation marks around it"),
        ),
        Ok(json) if json.is_object() && template.content_type == DEFAULT_CONTENT_TYPE => Some(
            Diagnostic::new("this JSON is sent as plain text")
                .suggest("add `content_type = \"application/json\"`"),
        ),
        _ => None,
    }
}
