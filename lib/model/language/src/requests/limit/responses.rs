//! The keys `count` and `refusal`.

use weir_model::requests::{RefusalTemplate, Statuses};

use crate::{
    Diagnostic, Value,
    requests::{
        headers::{DEFAULT_CONTENT_TYPE, media_type},
        language::MAX_LIST,
        pages, web,
    },
};

const ADVICE: pages::Advice = pages::Advice {
    for_placeholder: "the placeholders are {limit} and {retry_after}",
    for_json: "{limit} needs quotation marks around it",
};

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
    let body = super::if_present(&body_value, |value| value.parsed(pages::body))?;
    let default_type = body.is_some().then(|| DEFAULT_CONTENT_TYPE.to_string());
    let template = RefusalTemplate {
        status: status?,
        content_type: content_type?.or(default_type).unwrap_or_default(),
        body,
    };
    if let Some((value, filled)) = body_value.zip(template.fill("name", 1)) {
        pages::check(&value, &filled, &template.content_type, &ADVICE);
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
