//! The keys and types of a limits file.
//!
//! A file means what it means to the reference server. Where that server silently ignores a part of it,
//! the result is a warning.

use std::{num::NonZeroU32, rc::Rc};

use prost_types::{Struct, value::Kind};
use weir_gate_core::descriptors::{Document, LimitRule, Located, Position, Rule};

use super::yaml::{Field, Node, Remark, Scalar, Value};

/// A kind of map.
struct Place {
    name: &'static str,
    keys: &'static [&'static str],
}

const DOCUMENT: Place = Place {
    name: "the document",
    keys: &["domain", "descriptors"],
};
const DESCRIPTOR: Place = Place {
    name: "a descriptor",
    keys: &[
        "key",
        "value",
        "rate_limit",
        "descriptors",
        "shadow_mode",
        "quota_mode",
        "detailed_metric",
        "value_to_metric",
        "share_threshold",
        "metadata",
        "match",
    ],
};
const LIMIT: Place = Place {
    name: "`rate_limit`",
    keys: &[
        "unit",
        "requests_per_unit",
        "unlimited",
        "name",
        "replaces",
        "unit_multiplier",
        "burst",
    ],
};
const REPLACED: Place = Place {
    name: "an entry of `replaces`",
    keys: &["name"],
};
const PLACES: [Place; 4] = [DOCUMENT, DESCRIPTOR, LIMIT, REPLACED];
/// Weir's own keys. No file of the reference server has them, so one in the wrong place is an error.
const ADDED_KEYS: [&str; 3] = ["match", "unit_multiplier", "burst"];

/// Reads the YAML of a file, which is `None` if the file is empty.
pub(super) fn parse(
    root: Option<&Node>,
    warnings: &mut Vec<Remark>,
) -> Result<Document<Struct>, Remark> {
    let mut document = Document {
        domain: missing(Position { line: 1, column: 1 }),
        rules: Vec::new(),
    };
    let Some(root) = root else {
        return Ok(document);
    };
    for (key, node) in fields(root, &DOCUMENT, warnings)? {
        match key {
            "domain" => document.domain = text_of(node)?,
            _ => document.rules = rules(node, warnings)?,
        }
    }
    Ok(document)
}

fn rules(node: &Node, warnings: &mut Vec<Remark>) -> Result<Vec<Rule<Struct>>, Remark> {
    let items = items(node)?.iter();
    items.map(|item| rule(item, warnings)).collect()
}

fn rule(node: &Node, warnings: &mut Vec<Remark>) -> Result<Rule<Struct>, Remark> {
    let mut rule = Rule {
        key: missing(node.position),
        ..Rule::default()
    };
    // Several `rate_limit`, as `<<` makes them, add up to one.
    let mut limits = Vec::new();
    for (key, node) in fields(node, &DESCRIPTOR, warnings)? {
        match key {
            "key" => rule.key = text_of(node)?,
            "value" => rule.value = text_of(node)?.text,
            "match" => rule.is_prefix = is_prefix(node)?,
            "rate_limit" if node.is_null() => limits.clear(),
            "rate_limit" => limits.push(node),
            "descriptors" => rule.rules = rules(node, warnings)?,
            "shadow_mode" => rule.shadow_mode = flag(node)?,
            "quota_mode" => rule.quota_mode = flag(node)?,
            "detailed_metric" => rule.detailed_metric = flag(node)?,
            "value_to_metric" => rule.value_to_metric = flag(node)?,
            "share_threshold" => rule.share_threshold = flag(node)?,
            _ => {
                let metadata = rule.metadata.get_or_insert_default();
                metadata.fields.extend(structure(node)?.fields);
            }
        }
    }
    if let Some(last) = limits.last() {
        rule.limit = Some(limit(last.position, &limits, warnings)?);
    }
    Ok(rule)
}

fn limit(
    position: Position,
    maps: &[&Node],
    warnings: &mut Vec<Remark>,
) -> Result<LimitRule, Remark> {
    let mut limit = LimitRule {
        unit: missing(position),
        ..LimitRule::default()
    };
    let mut requests = None;
    for map in maps {
        for (key, node) in fields(map, &LIMIT, warnings)? {
            match key {
                "unit" => limit.unit = text_of(node)?,
                "requests_per_unit" => requests = number(node)?,
                "unit_multiplier" => limit.unit_multiplier = positive_number(node)?,
                "burst" => limit.burst = positive_number(node)?,
                "unlimited" => limit.unlimited = flag(node)?,
                "name" => limit.name = text_of(node)?.text,
                _ => {
                    let names = items(node)?.iter().map(|item| replaced(item, warnings));
                    limit.replaces = names.collect::<Result<_, _>>()?;
                }
            }
        }
    }
    if requests.is_none() && !limit.unlimited {
        let message = "`requests_per_unit` is missing, so this limit refuses everything".to_owned();
        warnings.push(Remark { position, message });
    }
    limit.requests_per_unit = requests.unwrap_or(0);
    Ok(limit)
}

fn replaced(node: &Node, warnings: &mut Vec<Remark>) -> Result<Located, Remark> {
    match fields(node, &REPLACED, warnings)?.last() {
        Some((_, name)) => text_of(name),
        None => Ok(missing(node.position)),
    }
}

/// Returns the fields of a map whose keys belong in this place. A later one replaces an earlier one.
fn fields<'a>(
    node: &'a Node,
    place: &Place,
    warnings: &mut Vec<Remark>,
) -> Result<Vec<(&'a str, &'a Node)>, Remark> {
    let mut own = Vec::new();
    let mut written = Vec::new();
    for field in entries(node)? {
        let (key, home) = known_key(&field.key, place)?;
        if key != "metadata" {
            check_type(&field.value)?;
        }
        let mut warn = |message| warnings.push(remark(&field.key, message));
        if !place.keys.contains(&key) {
            let message = format!("`{key}` has no effect here; move it to {home}");
            if ADDED_KEYS.contains(&key) {
                return Err(remark(&field.key, message));
            }
            warn(message);
            continue;
        }
        if !written.contains(&key) {
            written.extend((!field.is_merged).then_some(key));
        } else if field.is_merged {
            let reason = "`<<` replaces it; put `<<` first";
            warn(format!(
                "`{key}` also stands before a merge key, and {reason}"
            ));
        } else {
            warn(format!(
                "`{key}` stands twice in {}; the last one counts",
                place.name
            ));
        }
        own.push((key, &*field.value));
    }
    Ok(own)
}

/// Returns a key, and the name of a place where it belongs.
fn known_key<'a>(key: &'a Node, place: &Place) -> Result<(&'a str, &'static str), Remark> {
    let expected = || format!("expected one of {}", place.keys.join(", "));
    let Value::Scalar(text, Scalar::Text) = &key.value else {
        let (found, expected) = (key.described(), expected());
        let message = format!("key is not of type string: found {found}, {expected}");
        return Err(remark(key, message));
    };
    let home = PLACES.iter().find(|home| home.keys.contains(&&**text));
    let unknown = || {
        let found = text.escape_debug();
        remark(key, format!("unknown key '{found}'; {}", expected()))
    };
    Ok((text, home.ok_or_else(unknown)?.name))
}

/// Refuses the values that no key outside of `metadata` may have.
fn check_type(node: &Node) -> Result<(), Remark> {
    match &node.value {
        Value::Scalar(text, Scalar::Float(number)) => {
            let is_whole = number.fract() == 0.0 && (0.0..=f64::from(u32::MAX)).contains(number);
            let advice = match is_whole {
                // `1.000` may mean a thousand.
                true if text.contains(['e', 'E']) => format!("write {number}"),
                _ => "write a whole number".to_owned(),
            };
            let found = node.described();
            let message = format!(
                "error checking config: {found} is a floating-point number; {advice}, or put text \
                 in quotes"
            );
            Err(remark(node, message))
        }
        Value::List(items) => {
            let mut items = items.iter();
            match items.find(|item| !matches!(item.value, Value::Map(_))) {
                Some(item) => {
                    let found = item.described();
                    let message = format!(
                        "list of type other than map: found {found}, expected `KEY: VALUE`"
                    );
                    Err(remark(item, message))
                }
                None => Ok(()),
            }
        }
        _ => Ok(()),
    }
}

fn entries(node: &Node) -> Result<&[Field], Remark> {
    match &node.value {
        Value::Map(fields) => Ok(fields),
        Value::Scalar(_, Scalar::Null) => Ok(&[]),
        _ => Err(wrong_type(node, "a map")),
    }
}

fn items(node: &Node) -> Result<&[Rc<Node>], Remark> {
    match &node.value {
        Value::List(items) => Ok(items),
        Value::Scalar(_, Scalar::Null) => Ok(&[]),
        _ => Err(wrong_type(node, "a list, with `-` before each entry")),
    }
}

/// Returns a scalar as it was written, so that `value: 010` matches the text `010`.
fn text_of(node: &Node) -> Result<Located, Remark> {
    match &node.value {
        Value::Scalar(_, Scalar::Null) => Ok(missing(node.position)),
        Value::Scalar(text, _) => Ok(Located {
            text: text.clone(),
            position: Some(node.position),
        }),
        _ => Err(wrong_type(node, "text")),
    }
}

fn flag(node: &Node) -> Result<bool, Remark> {
    match node.value {
        Value::Scalar(_, Scalar::Boolean(flag)) => Ok(flag),
        Value::Scalar(_, Scalar::Null) => Ok(false),
        _ => Err(wrong_type(node, "true or false, without quotes")),
    }
}

fn number(node: &Node) -> Result<Option<u32>, Remark> {
    let expected = "a whole number from 0 to 4294967295, without quotes or separators";
    match node.value {
        Value::Scalar(_, Scalar::Integer(number)) => match number.try_into() {
            Ok(number) => Ok(Some(number)),
            Err(_) => Err(wrong_type(node, expected)),
        },
        Value::Scalar(_, Scalar::Null) => Ok(None),
        _ => Err(wrong_type(node, expected)),
    }
}

fn positive_number(node: &Node) -> Result<Option<NonZeroU32>, Remark> {
    let expected = "a whole number from 1 to 4294967295, without quotes or separators";
    match number(node) {
        Ok(Some(0)) | Err(_) => Err(wrong_type(node, expected)),
        Ok(number) => Ok(number.and_then(NonZeroU32::new)),
    }
}

/// Reads the value of `match`.
fn is_prefix(node: &Node) -> Result<bool, Remark> {
    match &node.value {
        Value::Scalar(text, Scalar::Text) if text == "prefix" => Ok(true),
        Value::Scalar(_, Scalar::Null) => Ok(false),
        _ => Err(wrong_type(node, "`prefix`, or no `match` at all")),
    }
}

/// Converts a map of `metadata`.
fn structure(node: &Node) -> Result<Struct, Remark> {
    let fields = entries(node)?.iter().map(|field| {
        let key = text_of(&field.key)?.text;
        Ok((key, any_value(&field.value)?))
    });
    let fields = fields.collect::<Result<_, _>>()?;
    Ok(Struct { fields })
}

fn any_value(node: &Node) -> Result<prost_types::Value, Remark> {
    Ok(match &node.value {
        Value::Scalar(_, Scalar::Null) => Kind::NullValue(0).into(),
        Value::Scalar(_, Scalar::Boolean(flag)) => (*flag).into(),
        Value::Scalar(_, Scalar::Integer(number)) => (*number as f64).into(),
        Value::Scalar(_, Scalar::Float(number)) => (*number).into(),
        Value::Scalar(text, Scalar::Text) => text.as_str().into(),
        Value::List(items) => {
            let values = items.iter().map(|item| any_value(item));
            values.collect::<Result<Vec<_>, _>>()?.into()
        }
        Value::Map(_) => structure(node)?.fields.into(),
    })
}

const fn missing(position: Position) -> Located {
    Located {
        text: String::new(),
        position: Some(position),
    }
}

const fn remark(node: &Node, message: String) -> Remark {
    Remark {
        position: node.position,
        message,
    }
}

fn wrong_type(node: &Node, expected: &str) -> Remark {
    let reason = format!("found {}, expected {expected}", node.described());
    Remark::unreadable(node.position, &reason)
}
