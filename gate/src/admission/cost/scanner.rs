//! The search for one number in a sequence of JSON documents, in constant memory.

use std::sync::Arc;

/// Maximum length of the number. A longer one is ignored.
const MAX_NUMBER_BYTES: usize = 32;

/// The findings in the documents so far.
#[derive(Clone, Copy, Default)]
pub(super) struct Findings {
    /// The last number at the path, rounded up.
    pub(super) number: Option<u32>,
    /// The number of documents that began after it, or of all documents if there is none.
    pub(super) later_documents: u32,
}

/// The position in one document.
#[derive(Default)]
struct Position {
    /// The number of open objects and arrays.
    depth: usize,
    /// The number of open objects that lie on the path. All others are inside the last of them.
    on_path: usize,
    is_in_text: bool,
    is_escaped: bool,
    /// True after the colon of a member of the last object on the path.
    is_in_value: bool,
    /// The length of that member's key, as long as it agrees with the path.
    key_length: Option<usize>,
    /// The member's value, if it is the number.
    digits: Vec<u8>,
}

/// A scanner that does not validate. It treats an array of documents as one long document.
pub(super) struct Scanner {
    path: Arc<[String]>,
    at: Position,
    is_in_array: bool,
    pub(super) findings: Findings,
}

impl Scanner {
    pub(super) fn new(path: Arc<[String]>) -> Self {
        Self {
            path,
            at: Position::default(),
            is_in_array: false,
            findings: Findings::default(),
        }
    }

    /// Abandons the present document, which may be no JSON.
    pub(super) fn restart(&mut self) {
        self.at = Position::default();
        self.is_in_array = false;
    }

    pub(super) fn push(&mut self, byte: u8) {
        let at = &mut self.at;
        if at.is_in_text {
            at.is_in_text = at.is_escaped || byte != b'"';
            at.is_escaped = !at.is_escaped && byte == b'\\';
            if at.is_in_text {
                self.push_content(byte);
            }
            return;
        }
        let is_on_path = at.depth == at.on_path;
        match byte {
            b'"' => at.is_in_text = true,
            b'[' | b']' if at.depth == 0 => self.is_in_array = byte == b'[',
            b'{' => self.open_object(),
            b'[' => at.depth += 1,
            b':' if is_on_path => at.is_in_value = true,
            b',' if is_on_path => self.end_member(),
            b'}' if is_on_path => {
                self.end_member();
                self.at.on_path = self.at.on_path.saturating_sub(1);
                self.at.depth = self.at.on_path;
            }
            b'}' | b']' if !is_on_path => at.depth -= 1,
            _ if byte.is_ascii_whitespace() => {}
            _ => self.push_content(byte),
        }
    }

    /// Returns the key that continues the path, if the innermost object is on it.
    fn wanted_key(&self) -> Option<&[u8]> {
        let Position { depth, on_path, .. } = self.at;
        let key = self.path.get(on_path.checked_sub(1)?)?;
        (depth == on_path).then_some(key.as_bytes())
    }

    fn is_in_wanted_value(&self) -> bool {
        let is_complete = |key: &[u8]| self.at.key_length == Some(key.len());
        self.at.is_in_value && self.wanted_key().is_some_and(is_complete)
    }

    /// Takes a byte of a key or of a plain value. Protobuf's JSON has numbers in quotes.
    fn push_content(&mut self, byte: u8) {
        let Some(key) = self.wanted_key() else { return };
        if !self.at.is_in_value {
            let agreeing = self
                .at
                .key_length
                .filter(|&length| key.get(length) == Some(&byte));
            self.at.key_length = agreeing.map(|length| length + 1);
        } else if self.at.on_path == self.path.len()
            && self.is_in_wanted_value()
            && self.at.digits.len() <= MAX_NUMBER_BYTES
        {
            self.at.digits.push(byte);
        }
    }

    fn open_object(&mut self) {
        let is_document = self.at.depth == 0;
        if is_document && !self.is_in_array {
            self.findings.later_documents = self.findings.later_documents.saturating_add(1);
        }
        if is_document || (self.at.on_path < self.path.len() && self.is_in_wanted_value()) {
            self.at.on_path += 1;
            self.end_member();
        }
        self.at.depth += 1;
    }

    fn end_member(&mut self) {
        let at = &mut self.at;
        let text = str::from_utf8(&at.digits)
            .ok()
            .filter(|text| text.len() <= MAX_NUMBER_BYTES);
        let number = text.and_then(|text| text.parse::<f64>().ok());
        if let Some(number) = number.filter(|number| number.is_finite() && *number >= 0.0) {
            self.findings = Findings {
                // The cast saturates.
                number: Some(number.ceil() as u32),
                later_documents: 0,
            };
        }
        at.digits.clear();
        at.is_in_value = false;
        at.key_length = Some(0);
    }
}
