//! Explanations of common TOML syntax errors, with corrections.

use crate::problem::Diagnostic;

const TYPOGRAPHIC_QUOTES: [char; 8] = ['“', '”', '„', '‟', '‘', '’', '«', '»'];

/// Explains a syntax error at a byte of a text. `message` comes from the parser.
pub(super) fn explained(text: &str, byte: usize, message: &str) -> Diagnostic {
    let byte = text.floor_char_boundary(byte.min(text.len()));
    let start = text[..byte].rfind('\n').map_or(0, |newline| newline + 1);
    let line = text[start..].lines().next().unwrap_or_default().trim();
    let found = if message == "duplicate key" {
        repeated(&text[..start], line)
    } else {
        of_line(line)
    };
    found.unwrap_or_else(|| Diagnostic::new(message))
}

/// Explains a repeated key or table.
fn repeated(before: &str, line: &str) -> Option<Diagnostic> {
    let name = |line: &str| line.split('=').next().unwrap_or_default().trim().to_owned();
    let repeated = name(line);
    let is_header = line.starts_with('[');
    let lines: Vec<&str> = before.lines().collect();
    let same_table = lines.iter().rev().take_while(|line| {
        // A key belongs to the nearest table above it.
        is_header || !line.trim_start().starts_with('[')
    });
    let distance = same_table
        .into_iter()
        .position(|line| name(line) == repeated)?;
    let first = lines.len() - distance;
    Some(
        Diagnostic::new(format!(
            "`{repeated}` is repeated: it already appears on line {first}"
        ))
        .suggest("remove one of them"),
    )
}

fn of_line(line: &str) -> Option<Diagnostic> {
    if let Some(mark) = line
        .chars()
        .find(|letter| TYPOGRAPHIC_QUOTES.contains(letter))
    {
        let straight = line.replace(TYPOGRAPHIC_QUOTES, "\"");
        return Some(
            Diagnostic::new(format!("{mark} is a typographic quotation mark"))
                .suggest(format!("write `{straight}`")),
        );
    }
    if line.starts_with("```") {
        return Some(
            Diagnostic::new("``` is Markdown, not part of the file").suggest("remove the line"),
        );
    }
    if let Some(comment) = [";", "//"].iter().find(|mark| line.starts_with(**mark)) {
        return Some(
            Diagnostic::new(format!("\"{comment}\" does not start a comment in TOML"))
                .suggest("write #"),
        );
    }
    let Some((key, value)) = line.split_once('=') else {
        return with_colon(line);
    };
    let (key, value) = (key.trim_end(), without_comment(value).trim());
    if value.is_empty() {
        return Some(
            Diagnostic::new(format!("`{key}` has no value")).suggest("write one after the ="),
        );
    }
    if let Some(word) = truth_value(value) {
        return Some(
            Diagnostic::new(format!("`{key}` is {value}, expected true or false"))
                .suggest(format!("write `{key} = {word}`")),
        );
    }
    if matches!(value, "None" | "null" | "nil" | "~") {
        return Some(Diagnostic::new(format!("`{key}` is {value}")).suggest("remove the key"));
    }
    let plain = without_python_prefix(value);
    if plain != value {
        return Some(
            Diagnostic::new("a string has a `u` before it, as Python 2 prints it")
                .suggest(format!("write `{key} = {plain}`")),
        );
    }
    if value.contains(['"', '\'']) {
        let is_open = value.matches('"').count() % 2 == 1;
        let diagnostic = Diagnostic::new(format!("a string of `{key}` has no end"));
        return is_open.then(|| diagnostic.suggest("add a quotation mark at its end"));
    }
    Some(
        Diagnostic::new(format!("the value of `{key}` needs quotation marks"))
            .suggest(format!("write `{key} = {}`", quoted(value))),
    )
}

/// Explains `key: value`, the syntax of YAML.
fn with_colon(line: &str) -> Option<Diagnostic> {
    let (key, value) = line.split_once(": ")?;
    let is_key = key
        .bytes()
        .all(|byte| byte.is_ascii_lowercase() || b"_0123456789".contains(&byte));
    let diagnostic = Diagnostic::new(format!("`{key}` is followed by a colon"));
    is_key.then(|| diagnostic.suggest(format!("write `{key} = {}`", value.trim())))
}

fn without_comment(value: &str) -> &str {
    let has_strings = value.contains(['"', '\'']);
    let end = value.find('#').filter(|_| !has_strings);
    &value[..end.unwrap_or(value.len())]
}

fn truth_value(text: &str) -> Option<&'static str> {
    match text.to_lowercase().as_str() {
        "true" | "yes" | "on" => Some("true"),
        "false" | "no" | "off" => Some("false"),
        _ => None,
    }
}

/// Converts `[u'a', u'b']` to `['a', 'b']`.
fn without_python_prefix(value: &str) -> String {
    let mut plain = value.to_string();
    for quote in ['\'', '"'] {
        for before in ["[", " ", ","] {
            plain = plain.replace(&format!("{before}u{quote}"), &format!("{before}{quote}"));
        }
    }
    let alone = plain
        .strip_prefix('u')
        .filter(|rest| rest.starts_with(['\'', '"']));
    alone.map_or(plain.clone(), ToOwned::to_owned)
}

/// Adds quotation marks to a value, or to each element of a list, except for numbers.
fn quoted(value: &str) -> String {
    let element = |text: &str| match text.trim() {
        number if number.parse::<u64>().is_ok() => number.to_owned(),
        text => format!("\"{text}\""),
    };
    let Some(list) = value.strip_prefix('[') else {
        return element(value);
    };
    let elements = list.trim_end_matches(']').split(',').map(str::trim);
    let elements = elements.filter(|text| !text.is_empty()).map(element);
    format!("[{}]", elements.collect::<Vec<_>>().join(", "))
}
