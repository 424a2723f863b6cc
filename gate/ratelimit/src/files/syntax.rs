//! The two syntaxes of YAML: that of the standard, and that of libyaml, which the reference server has.
//!
//! Neither includes the other. Only libyaml allows brackets and quotes that continue without
//! indentation, and only the standard allows `{value: ::1}`.

use std::{
    io::Read as _,
    iter,
    panic::{AssertUnwindSafe, catch_unwind},
};

use weir_gate_core::descriptors::Position;

use super::yaml::Remark;

/// The beginning of the tags that are written with `!!`.
const CORE_TAG: &str = "tag:yaml.org,2002:";

/// A node, or the beginning or the end of one.
pub(super) struct Event {
    pub position: Position,
    pub anchor: Option<String>,
    pub kind: Kind,
}

pub(super) enum Kind {
    /// A scalar whose spelling determines its type.
    Plain(String),
    /// A scalar that is text by its quotes or its tag.
    Text(String),
    Alias(String),
    List,
    Map,
    End,
}

/// Returns the events of a text in YAML 1.2.
pub(super) fn standard(text: &str) -> impl Iterator<Item = Result<Event, Remark>> {
    use saphyr_parser::{Event as Found, Marker, Parser, ScalarStyle};

    let position = |marker: Marker| Position {
        line: marker.line(),
        column: marker.col() + 1,
    };
    Parser::new_from_str(text).filter_map(move |next| {
        let (found, span) = match next {
            Ok(next) => next,
            Err(error) => {
                return Some(Err(Remark::unreadable(
                    position(*error.marker()),
                    error.info(),
                )));
            }
        };
        let (kind, anchor) = match found {
            Found::Scalar(text, style, anchor, tag) => {
                let tag = tag.map(|tag| format!("{}{}", tag.handle, tag.suffix));
                (
                    scalar(
                        text.into_owned(),
                        style == ScalarStyle::Plain,
                        tag.as_deref(),
                    ),
                    anchor,
                )
            }
            Found::Alias(anchor) => (Kind::Alias(anchor.to_string()), 0),
            Found::SequenceStart(anchor, _) => (Kind::List, anchor),
            Found::MappingStart(anchor, _) => (Kind::Map, anchor),
            Found::SequenceEnd | Found::MappingEnd => (Kind::End, 0),
            _ => return None,
        };
        Some(Ok(Event {
            position: position(span.start),
            anchor: (anchor != 0).then(|| anchor.to_string()),
            kind,
        }))
    })
}

/// Returns the events of a text as libyaml reads it. They must not be read beyond an error.
pub(super) fn libyaml(text: &str) -> impl Iterator<Item = Result<Event, Remark>> {
    use libyaml_safer::{EventData as Found, Mark, Parser, ScalarStyle};

    let position = |mark: Mark| Position {
        line: mark.line as usize + 1,
        column: mark.column as usize + 1,
    };
    let refusal = move |mark: Option<Mark>, reason| {
        Remark::unreadable(position(mark.unwrap_or_default()), reason)
    };
    // The library panics if some texts lack their last line break, and at a comma after a tag.
    let ending = if text.ends_with(['\n', '\r']) {
        ""
    } else {
        "\n"
    };
    let mut parser = Parser::new();
    parser.set_input(text.as_bytes().chain(ending.as_bytes()));
    let events =
        iter::from_fn(move || catch_unwind(AssertUnwindSafe(|| parser.next())).transpose());
    events.filter_map(move |next| {
        let found = match next {
            Ok(Ok(found)) => found,
            Ok(Err(error)) => return Some(Err(refusal(error.problem_mark(), error.problem()))),
            Err(_) => return Some(Err(refusal(None, "this is not valid YAML"))),
        };
        let (kind, anchor) = match found.data {
            Found::Scalar {
                mut value,
                style,
                anchor,
                tag,
                ..
            } => {
                // The added line break is no part of a block of text.
                if found.end_mark.index > text.len() as u64
                    && !text.ends_with(' ')
                    && value.ends_with('\n')
                {
                    value.pop();
                }
                (
                    scalar(value, style == ScalarStyle::Plain, tag.as_deref()),
                    anchor,
                )
            }
            Found::Alias { anchor } => (Kind::Alias(anchor), None),
            Found::SequenceStart { anchor, .. } => (Kind::List, anchor),
            Found::MappingStart { anchor, .. } => (Kind::Map, anchor),
            Found::SequenceEnd | Found::MappingEnd => (Kind::End, None),
            _ => return None,
        };
        Some(Ok(Event {
            position: position(found.start_mark),
            anchor,
            kind,
        }))
    })
}

fn scalar(text: String, is_plain: bool, tag: Option<&str>) -> Kind {
    let has_type = |tag: &str| tag.strip_prefix(CORE_TAG).is_some_and(|name| name != "str");
    if tag.map_or(is_plain, has_type) {
        Kind::Plain(text)
    } else {
        Kind::Text(text)
    }
}
