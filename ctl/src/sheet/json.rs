//! JSON lines, whose keys are the columns.

use anyhow::{anyhow, bail};
use serde_json::{Deserializer, Map, Value};

use super::{
    columns::{Columns, Ignored},
    row::{Lines, Row, Sink},
};

/// The number from which JSON's floating point may have lost digits.
const EXACT_BELOW: f64 = 1e15;

/// Returns true if the first line that is no comment begins an object, or a list of objects.
pub(super) fn is_json(text: &str) -> bool {
    let lines = text
        .lines()
        .map(|line| line.trim_start_matches([' ', '\t', '[']));
    let mut lines = lines.filter(|line| !line.is_empty() && !line.starts_with(['#', '/', '`']));
    lines.next().is_some_and(|line| line.starts_with('{'))
}

/// Passes each object to `add`, and returns warnings.
pub(super) fn read(text: &str, columns: &Columns, add: Sink<'_>) -> anyhow::Result<Vec<String>> {
    let mut ignored = Ignored::default();
    let mut lines = Lines::new(text, 1);
    // Every type is a `Value`, so the parser's errors quote nothing.
    let mut values = Deserializer::from_str(text).into_iter::<Value>();
    loop {
        let line = lines.at(values.byte_offset());
        let value = values
            .next()
            .transpose()
            .map_err(|error| anyhow!("line {line} is not valid JSON: {error}"))?;
        match value {
            Some(Value::Object(object)) => add(line, row(&object, columns, &mut ignored))?,
            Some(_) => bail!(
                "line {line}: expected one object on each line; `jq -c '.[]'` converts a list"
            ),
            None => return Ok(Vec::from_iter(ignored.warning())),
        }
    }
}

fn row(
    object: &Map<String, Value>,
    columns: &Columns,
    ignored: &mut Ignored,
) -> Result<Row, String> {
    let header = columns.resolve(&Vec::from_iter(object.keys().map(String::as_str)), ignored)?;
    let mut cells = Vec::new();
    for (column, value) in header.into_iter().zip(object.values()) {
        if let Some(column) = column {
            let cell = cell(column, value)
                .ok_or_else(|| format!("`{column}` has to be a text in quotation marks"))?;
            cells.push((column, cell));
        }
    }
    Row::new(cells)
}

/// Returns a value as CSV would have it.
fn cell(column: &str, value: &Value) -> Option<String> {
    match value {
        Value::Null => Some(String::new()),
        Value::String(text) => Some(text.clone()),
        Value::Number(number) if number.is_f64() => number
            .as_f64()
            .filter(|number| number.abs() < EXACT_BELOW)
            .map(|number| number.to_string()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Array(words) if column == "scopes" => Some(
            words
                .iter()
                .map(Value::as_str)
                .collect::<Option<Vec<_>>>()?
                .join(" "),
        ),
        Value::Array(_) | Value::Object(_) => None,
    }
}
