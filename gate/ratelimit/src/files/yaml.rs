//! YAML as a bounded tree with positions. Plain scalars have their meaning of YAML 1.1, as in the
//! reference server: `yes` is a boolean, and `010` is eight.

use std::{cmp::max_by_key, collections::HashMap, rc::Rc};

use weir_gate_core::descriptors::Position;

use super::syntax::{self, Event, Kind};
use crate::forms;

/// Maximum depth of lists and maps, also through aliases. A deeper file is refused.
const MAX_DEPTH: usize = 64;
/// Maximum size of a document with all aliases expanded. A larger one is refused.
const MAX_EXPANDED_BYTES: usize = 64 << 20;
/// The size that a node has in that sum, besides its text.
const NODE_BYTES: usize = 32;

/// A remark about a place in a file.
#[derive(Debug)]
pub(crate) struct Remark {
    pub position: Position,
    pub message: String,
}

impl Remark {
    /// Returns an error for broken YAML, or for a value of the wrong type.
    pub(super) fn unreadable(position: Position, reason: &str) -> Self {
        let message = format!("error loading config file: {reason}");
        Self { position, message }
    }
}

#[derive(Debug)]
pub(crate) struct Node {
    pub position: Position,
    pub value: Value,
    pub expanded_bytes: usize,
    height: usize,
}

#[derive(Debug)]
pub(crate) enum Value {
    /// A scalar as it was written, and its meaning.
    Scalar(String, Scalar),
    List(Vec<Rc<Node>>),
    /// Keys and values in the order in which they take effect. Merge keys are expanded.
    Map(Vec<Field>),
}

#[derive(Clone, Debug)]
pub(crate) struct Field {
    pub key: Rc<Node>,
    pub value: Rc<Node>,
    /// True if it comes from `<<`.
    pub is_merged: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Scalar {
    Null,
    Boolean(bool),
    Integer(i64),
    Float(f64),
    Text,
}

impl Node {
    pub(crate) const fn is_null(&self) -> bool {
        matches!(self.value, Value::Scalar(_, Scalar::Null))
    }

    /// Describes the node for messages.
    pub(crate) fn described(&self) -> String {
        match &self.value {
            Value::Scalar(_, Scalar::Null) => "nothing".to_owned(),
            Value::Scalar(text, Scalar::Text) => format!("the text {text:.80?}"),
            Value::Scalar(text, _) => format!("`{text:.80}`"),
            Value::List(_) => "a list".to_owned(),
            Value::Map(_) => "a map".to_owned(),
        }
    }
}

/// Parses the first document, if there is one. Like the reference server, it ignores further ones.
pub(crate) fn parse(text: &str, warnings: &mut Vec<Remark>) -> Result<Option<Rc<Node>>, Remark> {
    let mut standard = Reader::new(syntax::standard(text));
    match standard.document(warnings) {
        Err(first) if standard.has_syntax_error => {
            let second = Reader::new(syntax::libyaml(text)).document(warnings);
            // The earlier error is about a form that the other syntax allows.
            second.map_err(|second| max_by_key(second, first, |error| error.position.line))
        }
        result => result,
    }
}

struct Reader<'a> {
    events: Box<dyn Iterator<Item = Result<Event, Remark>> + 'a>,
    anchors: HashMap<String, Rc<Node>>,
    has_syntax_error: bool,
}

impl<'a> Reader<'a> {
    fn new(events: impl Iterator<Item = Result<Event, Remark>> + 'a) -> Self {
        Self {
            events: Box::new(events),
            anchors: HashMap::new(),
            has_syntax_error: false,
        }
    }

    fn document(&mut self, warnings: &mut Vec<Remark>) -> Result<Option<Rc<Node>>, Remark> {
        let root = self.node(0)?;
        if root.is_some() {
            let mut rest = std::iter::from_fn(|| self.node(0).transpose());
            let position = rest.find_map(|next| match next {
                Ok(node) => (!node.is_null()).then_some(node.position),
                Err(error) => Some(error.position),
            });
            let message = "only the first YAML document counts; move the rest to a file of its own";
            warnings.extend(position.map(|position| Remark {
                position,
                message: message.to_owned(),
            }));
        }
        Ok(root)
    }

    /// Returns the next node, or `None` at the end of a list, a map or the text.
    fn node(&mut self, depth: usize) -> Result<Option<Rc<Node>>, Remark> {
        let Some(next) = self.events.next() else {
            return Ok(None);
        };
        let event = next.inspect_err(|_| self.has_syntax_error = true)?;
        let position = event.position;
        let scalar = |meaning, text: String| Node {
            position,
            expanded_bytes: NODE_BYTES + text.len(),
            height: 0,
            value: Value::Scalar(text, meaning),
        };
        let node = Rc::new(match event.kind {
            Kind::End => return Ok(None),
            Kind::Alias(anchor) => {
                let found = self.anchors.get(&anchor).cloned().map(Some);
                let reason = "an alias must stand after the end of its anchor's value";
                return found.ok_or_else(|| Remark::unreadable(position, reason));
            }
            Kind::Plain(text) => scalar(meaning(&text), text),
            Kind::Text(text) => scalar(Scalar::Text, text),
            Kind::List => self.collection(position, depth, |items| Ok(Value::List(items)))?,
            Kind::Map => self.collection(position, depth, map)?,
        });
        if let Some(anchor) = event.anchor {
            self.anchors.insert(anchor, node.clone());
        }
        Ok(Some(node))
    }

    fn collection(
        &mut self,
        position: Position,
        depth: usize,
        make: fn(Vec<Rc<Node>>) -> Result<Value, Remark>,
    ) -> Result<Node, Remark> {
        let too_deep = || {
            let reason = format!("lists and maps are nested more than {MAX_DEPTH} deep");
            Err(Remark::unreadable(position, &reason))
        };
        if depth >= MAX_DEPTH {
            return too_deep();
        }
        let (mut children, mut expanded_bytes, mut height) = (Vec::new(), NODE_BYTES, 1);
        while let Some(child) = self.node(depth + 1)? {
            expanded_bytes += child.expanded_bytes;
            height = height.max(child.height + 1);
            if expanded_bytes > MAX_EXPANDED_BYTES {
                let most = MAX_EXPANDED_BYTES >> 20;
                let reason = format!("with its aliases expanded, this takes more than {most} MiB");
                return Err(Remark::unreadable(position, &reason));
            }
            children.push(child);
        }
        if depth + height > MAX_DEPTH {
            return too_deep();
        }
        Ok(Node {
            position,
            value: make(children)?,
            expanded_bytes,
            height,
        })
    }
}

/// Makes a map of alternating keys and values.
fn map(children: Vec<Rc<Node>>) -> Result<Value, Remark> {
    let mut fields = Vec::new();
    let mut children = children.into_iter();
    while let (Some(key), Some(value)) = (children.next(), children.next()) {
        if !matches!(&key.value, Value::Scalar(text, _) if text == "<<") {
            fields.push(Field {
                key,
                value,
                is_merged: false,
            });
            continue;
        }
        let sources = match &value.value {
            Value::List(sources) => sources,
            _ => std::slice::from_ref(&value),
        };
        // The first of several maps wins.
        for source in sources.iter().rev() {
            let Value::Map(merged) = &source.value else {
                let reason = format!("`<<` has {}, expected a map", source.described());
                return Err(Remark::unreadable(key.position, &reason));
            };
            fields.extend(merged.iter().map(|field| Field {
                is_merged: true,
                ..field.clone()
            }));
        }
    }
    Ok(Value::Map(fields))
}

fn meaning(text: &str) -> Scalar {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Scalar::Null,
        "y" | "Y" | "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => {
            Scalar::Boolean(true)
        }
        "n" | "N" | "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => {
            Scalar::Boolean(false)
        }
        ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" => Scalar::Float(f64::INFINITY),
        "-.inf" | "-.Inf" | "-.INF" => Scalar::Float(f64::NEG_INFINITY),
        ".nan" | ".NaN" | ".NAN" => Scalar::Float(f64::NAN),
        _ => number(text).unwrap_or(Scalar::Text),
    }
}

fn number(text: &str) -> Option<Scalar> {
    if !text.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first)) {
        return None;
    }
    let float = || text.replace('_', "").parse().ok();
    let float = || float().filter(|number: &f64| number.is_finite());
    let integer = forms::integer(text).map(Scalar::Integer);
    integer.or_else(|| float().map(Scalar::Float))
}
