//! The key `cost` of a limit.

use weir_model::requests::{CostSource, Version};

use super::{foreign, web};
use crate::{Diagnostic, Value};

/// Maximum number of alternatives in `response_json`.
const MAX_ALTERNATIVES: usize = 8;
/// Maximum number of paths in one sum.
const MAX_SUMMANDS: usize = 8;

const SUM_ADVICE: &str =
    "write alternatives and sums like [\"usage.total\", \"usage.input + usage.output\"]";
const PATH_ADVICE: &str = "write it like \"usage.total_tokens\"";

pub(super) fn read(cost: &Value<'_>, version: Version) -> Option<CostSource> {
    if cost.is_number() {
        let error = Diagnostic::new("the cost in a limit is a number from the answer");
        cost.error(error.suggest("write a fixed cost in [[route]]"));
        return None;
    }
    if cost.is_string() {
        return cost.parsed(named);
    }
    let mut table = cost.table()?;
    let value = table.required("response_json", "\"usage.total_tokens\"");
    table.misplaced(&[("reserve", "[[limit]]")]);
    table.finish();
    let value = value?;
    let sums = if value.is_list() {
        alternatives(&value)?
    } else {
        vec![single(&value, version)?]
    };
    for warning in sums
        .iter()
        .flatten()
        .filter_map(|path| likely_mistake(path))
    {
        value.warning(warning);
    }
    Some(CostSource::ResponseJson(sums))
}

/// Returns a warning for a path whose keys are possible, but probably mean something else.
fn likely_mistake(path: &str) -> Option<Diagnostic> {
    let (key, advice) = path.split('.').find_map(|key| match key.parse::<u32>() {
        Ok(_) => Some((
            key,
            "a path cannot lead into an array, so use a number outside it",
        )),
        Err(_) => key.contains(',').then_some((key, SUM_ADVICE)),
    })?;
    Some(Diagnostic::new(format!("{key:?} is taken as one key of an object")).suggest(advice))
}

fn named(text: &str) -> Result<CostSource, Diagnostic> {
    if text == CostSource::MODEL_TOKENS {
        return Ok(CostSource::ModelTokens);
    }
    Err(web::is_not(text, "a known cost").suggest(
        "write \"model-tokens\" for language models, or a path like { response_json = \"usage.total_tokens\" }",
    ))
}

fn alternatives(list: &Value<'_>) -> Option<Vec<Vec<String>>> {
    if list.is_empty_list() {
        list.error(Diagnostic::new("\"response_json\" has no path").suggest(PATH_ADVICE));
        return None;
    }
    let mut sums: Vec<Option<Vec<String>>> = Vec::new();
    for value in list.list(MAX_ALTERNATIVES)? {
        let paths = value.parsed(sum);
        let is_needed = |path: &String| paths.as_ref().is_some_and(|own| own.contains(path));
        if sums
            .iter()
            .flatten()
            .any(|earlier| earlier.iter().all(is_needed))
        {
            let warning = Diagnostic::new(
                "this alternative never counts, since it has all paths of an earlier one",
            );
            value.warning(warning.suggest("put the longer sum first, or remove one of them"));
        }
        sums.push(paths);
    }
    sums.into_iter().collect()
}

/// Reads a text outside a list. Version 1 takes a malformed sum as one path, with a warning.
fn single(value: &Value<'_>, version: Version) -> Option<Vec<String>> {
    match sum(value.string()?) {
        Ok(paths) => Some(paths),
        Err(diagnostic) => {
            let literal = value.parsed(path)?;
            foreign::report(value, version, |_| Some(diagnostic));
            Some(vec![literal])
        }
    }
}

/// Parses one path, or several with `+` between them.
fn sum(text: &str) -> Result<Vec<String>, Diagnostic> {
    let parts: Vec<&str> = web::bounded(text)?.split('+').map(str::trim).collect();
    let is_constant = |part: &&str| part.chars().all(|one| one.is_ascii_digit() || one == '.');
    if text.contains(['|', '('])
        || text.contains(" - ")
        || (parts.len() > 1 && parts.iter().any(is_constant))
    {
        return Err(web::is_not(text, "a path or a sum of paths").suggest(SUM_ADVICE));
    }
    if parts.len() > MAX_SUMMANDS {
        let found = parts.len();
        return Err(Diagnostic::new(format!(
            "a sum has at most {MAX_SUMMANDS} paths, and this one has {found}"
        ))
        .suggest("let the service state a total"));
    }
    parts.into_iter().map(path).collect()
}

/// Parses `usage.total_tokens`, also after the `$.` or `.` of other tools.
fn path(text: &str) -> Result<String, Diagnostic> {
    let path = web::bounded(text)?;
    let path = path
        .strip_prefix("$.")
        .or(path.strip_prefix('.'))
        .unwrap_or(path);
    let is_key = |key: &str| !key.is_empty() && !key.contains(['[', ']', '*', '/', '"', '\\']);
    if path.split('.').all(is_key) {
        return Ok(path.to_string());
    }
    Err(web::is_not(text, "a list of keys").suggest(PATH_ADVICE))
}
