//! The key `cost` of a limit.

use std::{
    string::{String, ToString},
    vec::Vec,
};

use super::{foreign, web};
use crate::{
    file::{Diagnostic, Value},
    requests::{CostSource, Version},
};

pub(super) fn read(cost: &Value<'_>, version: Version) -> Option<CostSource> {
    if cost.is_number() {
        let error = Diagnostic::new("the cost in a limit is a number from the answer");
        cost.error(error.suggest("write a fixed cost in [[route]]"));
        return None;
    }
    let mut table = cost.table()?;
    let path = table.required("response_json", "\"usage.total_tokens\"");
    table.misplaced(&[("reserve", "[[limit]]")]);
    table.finish();
    let path = path?;
    let response_json = path.parsed(json_path)?;
    foreign::report(&path, version, in_json_path);
    Some(CostSource(response_json))
}

/// Parses `usage.total_tokens`, also after the `$.` or `.` of other tools.
fn json_path(text: &str) -> Result<Vec<String>, Diagnostic> {
    let path = web::bounded(text)?;
    let path = path
        .strip_prefix("$.")
        .or(path.strip_prefix('.'))
        .unwrap_or(path);
    let is_key = |key: &str| !key.is_empty() && !key.contains(['[', ']', '*', '/', '"', '\\']);
    if path.split('.').all(is_key) {
        return Ok(path.split('.').map(ToString::to_string).collect());
    }
    Err(web::is_not(text, "a list of keys").suggest("write it like \"usage.total_tokens\""))
}

/// Finds an expression in the path of a cost.
fn in_json_path(text: &str) -> Option<Diagnostic> {
    text.contains(['+', '|', '(']).then(|| {
        Diagnostic::new("\"response_json\" is one list of keys, and no expression")
            .suggest("write it like \"usage.total_tokens\"")
    })
}
