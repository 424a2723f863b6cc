//! The fields of a request's body in `per`, `only` and `except`.

use weir_model::requests::{RequestLimit, Route};

use super::{Keys, LimitText, conditions::REMOVE_KEY};
use crate::{
    Diagnostic, Value,
    requests::{
        language::{MAX_LIST, MAX_LONG_LIST},
        web,
    },
};

/// Parses the name of a field.
pub(super) fn field_name(text: &str) -> Result<String, Diagnostic> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_$@".contains(&byte);
    match web::bounded(text)? {
        name if !name.is_empty() && name.bytes().all(is_allowed) => Ok(name.to_string()),
        _ => Err(web::is_not(text, "the name of a field")
            .suggest("limits read only strings at the top level of the JSON, like \"model\"")),
    }
}

/// Reads `body` in `only` or `except`.
pub(super) fn conditions(value: &Value<'_>) -> Option<Vec<(String, Vec<String>)>> {
    if value.is_list() || value.is_string() || value.entries(MAX_LIST)?.is_empty() {
        value.error(
            Diagnostic::new("\"body\" is a table with values for at least one field")
                .suggest("write it like `body = { model = [\"gpt-4o\"] }`"),
        );
        return None;
    }
    let conditions = value.entries(MAX_LIST)?.into_iter().map(|(name, values)| {
        let name = field_name(name).map_err(|error| values.error(error));
        if !values.is_list() && !values.is_string() {
            values.error(
                Diagnostic::new("limits compare only strings at the top level of the JSON")
                    .suggest("write it like `body = { model = [\"gpt-4o\"] }`"),
            );
            return None;
        }
        let values = values
            .not_empty(REMOVE_KEY)?
            .each(MAX_LONG_LIST, compared_value);
        name.ok().zip(values)
    });
    // All are read first, so that each error is reported.
    Vec::from_iter(conditions).into_iter().collect()
}

fn compared_value(value: &Value<'_>) -> Option<String> {
    let text = value.parsed(|text| web::bounded(text).and(Ok(text)))?;
    if text.contains('*') {
        value.warning(
            Diagnostic::new("this is no pattern, so the field must have exactly this value")
                .suggest("list each value"),
        );
    }
    Some(text.to_string())
}

/// Checks that a limit which reads bodies names its routes, and no actions.
pub(super) fn check_keys(keys: &Keys<'_>, limit: &RequestLimit) {
    let Some(place) = first_reading_key(keys, limit) else {
        return;
    };
    if let Some(actions) = &keys.actions {
        actions.key_error(
            Diagnostic::new("the calls of actions have no body").suggest(
                "give the actions a limit of their own, which counts by one of their `attributes`",
            ),
        );
    } else if keys.routes.is_none() {
        place.error(
            Diagnostic::new("a limit that reads the body needs `routes`, since it refuses every body that is not JSON")
                .suggest("list the routes that take JSON"),
        );
    }
}

/// Checks that the routes of such a limit bound the memory for a body.
pub(super) fn check_routes(LimitText { limit, keys, .. }: &LimitText<'_>, routes: &[&Route]) {
    if let Some(place) = first_reading_key(keys, limit)
        && let Some(Route { name, .. }) = routes.iter().find(|route| route.max_body_bytes.is_none())
    {
        place.error(
            Diagnostic::new(format!("the gate has to hold the whole body for this limit, but route \"{name}\" has no bound on it"))
                .suggest("give that route a size like `max_body = \"10 MB\"`"),
        );
    }
}

fn first_reading_key<'k, 'd>(keys: &'k Keys<'d>, limit: &RequestLimit) -> Option<&'k Value<'d>> {
    match limit {
        _ if !limit.reads_body() => None,
        RequestLimit { only, .. } if !only.body.is_empty() => keys.only.as_ref(),
        RequestLimit { except, .. } if !except.body.is_empty() => keys.except.as_ref(),
        _ => keys.per.as_ref().or(keys.minimum.as_ref()),
    }
}
