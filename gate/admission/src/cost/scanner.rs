//! The search for values in a sequence of JSON documents. Its memory depends only on the paths.

use std::sync::Arc;

use super::paths::{Leaf, Node, NodeId, Paths};

/// Maximum length of a number. A longer one is ignored.
const MAX_NUMBER_BYTES: usize = 32;

/// The receiver of a scanner's findings.
pub(super) trait Sink {
    /// Takes the start of a document that is not wrapped in an array or in another document.
    fn begin_event(&mut self) {}
    fn end_document(&mut self) {}
    /// Takes a finite number that is not negative.
    fn number(&mut self, _id: NodeId, _node: &Node, _number: f64) {}
    /// Takes a byte of a text. Escapes are not decoded.
    fn text(&mut self, byte: u8);
}

/// An open object or array on a path.
#[derive(Clone, Copy)]
enum Container {
    Object(NodeId),
    Array(NodeId),
}

/// The thing that is being read in the innermost container.
#[derive(Clone, Copy, Default)]
enum Item {
    Key,
    Value(NodeId),
    #[default]
    Unwanted,
}

/// The position in one document, apart from its containers on a path.
#[derive(Default)]
struct Position {
    item: Item,
    /// The number of open containers that lie on no path. They are inside all others.
    unwanted_depth: usize,
    is_in_text: bool,
    is_escaped: bool,
    is_wrapped: bool,
}

/// A scanner that does not validate. It takes the elements of an outermost array as documents.
pub(super) struct Scanner {
    paths: Arc<Paths>,
    open: Vec<Container>,
    at: Position,
    /// The start of the present key or number, up to one byte beyond the longest useful one.
    word: Vec<u8>,
}

impl Scanner {
    pub(super) fn new(paths: Arc<Paths>) -> Self {
        Self {
            paths,
            open: Vec::new(),
            at: Position::default(),
            word: Vec::new(),
        }
    }

    /// Abandons the present document, which may be no JSON.
    pub(super) fn restart(&mut self) {
        self.open.clear();
        self.word.clear();
        self.at = Position::default();
    }

    /// Abandons the present document for one that it wraps.
    pub(super) fn unwrap_document(&mut self) {
        self.restart();
        self.at.is_wrapped = true;
    }

    pub(super) fn push(&mut self, byte: u8, sink: &mut impl Sink) {
        let at = &mut self.at;
        if at.is_in_text {
            at.is_in_text = at.is_escaped || byte != b'"';
            at.is_escaped = !at.is_escaped && byte == b'\\';
            if at.is_in_text {
                self.push_content(byte, sink);
            }
            return;
        }
        match byte {
            b'"' => at.is_in_text = true,
            b'{' | b'[' if at.unwanted_depth > 0 => at.unwanted_depth += 1,
            b'}' | b']' if at.unwanted_depth > 0 => at.unwanted_depth -= 1,
            _ if at.unwanted_depth > 0 || byte.is_ascii_whitespace() => {}
            _ if self.open.is_empty() => self.push_between_documents(byte, sink),
            b'{' => self.enter(Container::Object),
            b'[' => self.enter(Container::Array),
            b':' => self.end_key(),
            b',' => {
                self.end_value(sink);
                self.begin_item();
            }
            b'}' | b']' => {
                self.end_value(sink);
                self.open.pop();
                if self.open.is_empty() {
                    sink.end_document();
                }
            }
            _ => self.push_content(byte, sink),
        }
    }

    fn push_between_documents(&mut self, byte: u8, sink: &mut impl Sink) {
        match byte {
            b'[' | b']' => self.at.is_wrapped = byte == b'[',
            b'{' => {
                if !self.at.is_wrapped {
                    sink.begin_event();
                }
                self.open.push(Container::Object(Paths::ROOT));
                self.begin_item();
            }
            _ => {}
        }
    }

    /// Takes a byte of a key or of a plain value. Protobuf's JSON has numbers in quotes.
    fn push_content(&mut self, byte: u8, sink: &mut impl Sink) {
        let max_bytes = match self.at.item {
            Item::Unwanted => return,
            Item::Key => self.paths.longest_key_bytes(),
            Item::Value(id) => match self.paths.node(id).leaf {
                Some(Leaf::Number(_)) => MAX_NUMBER_BYTES,
                Some(Leaf::Text) if self.at.is_in_text => return sink.text(byte),
                _ => return,
            },
        };
        if self.word.len() <= max_bytes {
            self.word.push(byte);
        }
    }

    fn enter(&mut self, container: fn(NodeId) -> Container) {
        if let Item::Value(id) = std::mem::take(&mut self.at.item) {
            self.open.push(container(id));
            self.begin_item();
        } else {
            self.at.unwanted_depth = 1;
        }
    }

    fn begin_item(&mut self) {
        self.word.clear();
        self.at.item = match self.open.last() {
            Some(&Container::Array(id)) => self
                .paths
                .node(id)
                .elements
                .map_or(Item::Unwanted, Item::Value),
            _ => Item::Key,
        };
    }

    fn end_key(&mut self) {
        if let (Item::Key, Some(&Container::Object(id))) = (self.at.item, self.open.last()) {
            let member = self.paths.node(id).member(&self.word);
            self.at.item = member.map_or(Item::Unwanted, Item::Value);
            self.word.clear();
        }
    }

    fn end_value(&mut self, sink: &mut impl Sink) {
        if let Item::Value(id) = std::mem::take(&mut self.at.item)
            && self.word.len() <= MAX_NUMBER_BYTES
            && let Ok(Ok(number)) = str::from_utf8(&self.word).map(str::parse::<f64>)
            && number.is_finite()
            && number >= 0.0
        {
            sink.number(id, self.paths.node(id), number);
        }
    }
}
