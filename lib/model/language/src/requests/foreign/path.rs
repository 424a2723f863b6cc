//! Patterns of other products in a path, and their translation.

use crate::{
    Diagnostic,
    requests::web::{is_in_variable_name, is_variable},
};

const RULE: &str = "a path is a prefix, and its only pattern is {name} for a whole segment";
/// Expressions that only mark the end of a segment. All that follows them is the rest of the path.
const SEGMENT_ENDS: [&str; 6] = ["(/|$)", "($|/)", "(?:/|$)", "(/.*)", "(?:/.*)", "/?(.*)"];
/// Parts of a pattern that matches several segments.
const SEVERAL_SEGMENTS: [&str; 8] = [
    "**", ".*", ".+", "...", "{*", "<path:", ":path}", "{proxy+}",
];

/// Finds a pattern that no version accepts as text.
pub(crate) fn unreadable_path(text: &str) -> Option<Diagnostic> {
    let is_expression =
        text.contains("(?") || text.contains("\\d") || text.contains("\\w") || text.ends_with("?$");
    (text.starts_with(['=', '~']) || is_expression || text.split('/').any(is_unreadable))
        .then(|| Diagnostic::new(RULE).suggest(advice(text)))
}

/// Finds a regular expression or a variable that version 1 takes as text.
pub(crate) fn in_path(text: &str) -> Option<Diagnostic> {
    let text = text.trim();
    let found = text.split('/').find(|segment| is_misleading(segment))?;
    let literal = found
        .replace('$', "%24")
        .replace('(', "%28")
        .replace('+', "%2B")
        .replace('|', "%7C");
    let diagnostic = Diagnostic::new(format!(
        "{RULE}, so \"{found}\" matches only this very text"
    ));
    Some(diagnostic.suggest(format!(
        "{}, or \"{literal}\" if that text is meant",
        advice(text)
    )))
}

fn is_unreadable(segment: &str) -> bool {
    !is_variable(segment)
        && (segment.starts_with(':') || segment.contains(['*', '{', '^', '[', '<']))
}

fn is_misleading(segment: &str) -> bool {
    segment.starts_with('(')
        || segment.ends_with('(')
        || segment.contains(['$', '|'])
        || segment.contains(".+")
}

fn is_pattern(segment: &str) -> bool {
    is_unreadable(segment) || is_misleading(segment) || segment.contains(['\\', '?'])
}

fn advice(text: &str) -> String {
    let (bare, mut is_exact) = without_anchors(text);
    let mut segments = Vec::from_iter(bare.split('/').filter(|segment| !segment.is_empty()));
    if let Some(stem) = segments.last().and_then(|last| before_rest(last)) {
        segments.pop();
        segments.extend(Some(stem).filter(|stem| !stem.is_empty()));
        is_exact = false;
    }
    if !bare.starts_with('/') && !segments.is_empty()
        || segments.iter().any(|segment| has_no_counterpart(segment))
    {
        return "write a route for each path that is meant".into();
    }
    let mut path = String::new();
    let mut is_wider = false;
    for (position, segment) in segments.into_iter().enumerate() {
        if !is_pattern(segment) && !is_variable(segment) {
            path.extend(["/", segment]);
            continue;
        }
        let name = variable_name(segment).unwrap_or("name");
        is_wider |= ![name, "*"].contains(&segment.trim_matches([':', '$', '<', '>', '{', '}']));
        let plain = format!("{{{name}}}");
        path += &if path.contains(&plain) {
            format!("/{{{name}{position}}}")
        } else {
            format!("/{plain}")
        };
    }
    let mut advice = format!("write \"/{}\"", path.trim_start_matches('/'));
    let additions = [
        (is_exact, " and `exact = true`"),
        (
            text.starts_with("~*") || text.contains("(?i)"),
            " and `case = \"any\"`",
        ),
        (is_wider, " (a variable matches every value of its segment)"),
    ];
    advice.extend(
        additions
            .iter()
            .filter_map(|&(applies, text)| applies.then_some(text)),
    );
    advice
}

/// Returns a pattern without nginx's modifiers and the marks for its ends, and whether it is exact.
fn without_anchors(text: &str) -> (String, bool) {
    let text = text
        .replace("(?i)", "")
        .replace("\\/", "/")
        .replace("\\.", ".")
        .replace("[^/]", "\\w");
    let bare = text
        .strip_prefix("~*")
        .unwrap_or(&text)
        .trim_start_matches(['=', '~', '^', ' ']);
    if let Some((before, _)) = SEGMENT_ENDS.iter().find_map(|end| bare.split_once(end)) {
        return (before.into(), false);
    }
    let anchored = ["/?$", "{$}", "$"]
        .iter()
        .find_map(|end| bare.strip_suffix(end));
    (
        anchored.unwrap_or(bare).into(),
        anchored.is_some() || text.starts_with('='),
    )
}

/// Returns the literal beginning of a last segment that matches the rest of a path.
fn before_rest(segment: &str) -> Option<&str> {
    let stem = ["(.*)", ".*", "*"]
        .iter()
        .find_map(|end| segment.strip_suffix(end));
    let is_rest = SEVERAL_SEGMENTS.iter().any(|part| segment.contains(part))
        && segment.ends_with(['*', '+', ')', '}', '>', ']'])
        && !segment.contains('|')
        || segment.starts_with(':') && segment.ends_with(['*', '+'])
        || segment
            .strip_prefix('*')
            .is_some_and(|name| name.chars().all(is_in_variable_name));
    stem.filter(|stem| !is_pattern(stem))
        .or(is_rest.then_some(""))
}

/// Returns true for alternatives, optional segments, any number of segments, and kinds of files.
fn has_no_counterpart(segment: &str) -> bool {
    segment.contains('|')
        || segment.ends_with('?')
        || ["**", "*.", "+.", ")."]
            .iter()
            .any(|part| segment.contains(part))
}

/// Finds the name in `:id`, `$id`, `{id:[0-9]+}`, `<int:id>`, `(?P<id>…)` or `[id]`.
fn variable_name(segment: &str) -> Option<&str> {
    let start = match segment.split_once('<') {
        Some((_, rest)) => rest.split('>').next()?.rsplit(':').next()?,
        None if segment.starts_with('[') && !segment.contains('-') => &segment[1..],
        None => segment
            .split_once(['{', ':', '$'])?
            .1
            .trim_start_matches(['{', ' ']),
    };
    let name = start.split(|letter| !is_in_variable_name(letter)).next()?;
    name.starts_with(char::is_alphabetic).then_some(name)
}
