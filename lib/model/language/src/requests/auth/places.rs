//! The keys that name the places of a credential. An invalid place is reported and left out.

use weir_model::requests::Place;

use super::is_enabled;
use crate::{
    Diagnostic, Table,
    requests::{headers, web},
};

/// The entry's own header comes first, since `Authorization` may then belong to the service. A cookie comes
/// last, since browsers also send stale ones.
pub(super) fn of_tokens(table: &mut Table<'_>) -> Vec<Place> {
    let places = [
        table
            .optional("header")
            .and_then(|value| value.parsed(header)),
        Some(Place::Bearer),
        table
            .optional("query")
            .and_then(|value| value.parsed(query)),
        table
            .optional("cookie")
            .and_then(|value| value.parsed(cookie)),
    ];
    places.into_iter().flatten().collect()
}

pub(super) fn of_api_keys(mut table: Table<'_>) -> Vec<Place> {
    let places = [
        match table.optional("header") {
            Some(value) => value.parsed(header),
            None => Some(Place::Header("x-api-key".to_string())),
        },
        table
            .optional("query")
            .and_then(|value| value.parsed(query)),
        is_enabled(&mut table, "basic").then_some(Place::Basic),
    ];
    table.finish();
    places.into_iter().flatten().collect()
}

fn header(text: &str) -> Result<Place, Diagnostic> {
    match web::header_name(text)? {
        name if name.contains('_') => Err(Diagnostic::new(
            "the gate and other proxies may remove headers with \"_\" in their name",
        )
        .suggest(format!("write \"{}\"", name.replace('_', "-")))),
        name if headers::is_replaced(&name) => Err(Diagnostic::new(format!(
            "\"{name}\" cannot carry a key or a token, since the gate removes or needs it"
        ))
        .suggest("write a name like \"x-api-key\"")),
        name => Ok(Place::Header(name)),
    }
}

fn query(text: &str) -> Result<Place, Diagnostic> {
    let name = web::bounded(text)?;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    if name.bytes().all(is_allowed) {
        return Ok(Place::Query(name.to_string()));
    }
    Err(web::is_not(text, "the name of a parameter").suggest("write it like \"access_token\""))
}

fn cookie(text: &str) -> Result<Place, Diagnostic> {
    match web::bounded(text)? {
        name if web::is_token(name) => Ok(Place::Cookie(name.to_string())),
        _ => Err(web::is_not(text, "the name of a cookie").suggest("write it like \"session\"")),
    }
}
