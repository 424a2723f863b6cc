//! The data of server-sent events.

use super::scanner::{Scanner, Sink};

const DATA_FIELD: &[u8] = b"data:";
const BYTE_ORDER_MARK: [u8; 3] = [0xEF, 0xBB, 0xBF];

/// The position in a line.
#[derive(Clone, Copy)]
enum Line {
    /// After this many bytes of [`DATA_FIELD`].
    Name(usize),
    Data,
    Other,
}

/// A reader of `text/event-stream` that stores no line.
pub(super) struct Events {
    line: Line,
    is_after_return: bool,
}

impl Events {
    pub(super) const fn new() -> Self {
        Self {
            line: Line::Name(0),
            is_after_return: false,
        }
    }

    /// Passes the data of each event to the scanner, as a document of its own.
    pub(super) fn read(&mut self, bytes: &[u8], scanner: &mut Scanner, sink: &mut impl Sink) {
        for &byte in bytes {
            let is_after_return = std::mem::replace(&mut self.is_after_return, byte == b'\r');
            self.line = match (self.line, byte) {
                (line, b'\n') if is_after_return => line,
                (line, b'\r' | b'\n') => {
                    match line {
                        Line::Name(0) => scanner.restart(),
                        Line::Data => scanner.push(b'\n', sink),
                        _ => {}
                    }
                    Line::Name(0)
                }
                (Line::Data, _) => {
                    scanner.push(byte, sink);
                    Line::Data
                }
                (Line::Name(0), _) if BYTE_ORDER_MARK.contains(&byte) => Line::Name(0),
                (Line::Name(length), _) if byte == DATA_FIELD[length] => match length + 1 {
                    length if length == DATA_FIELD.len() => Line::Data,
                    length => Line::Name(length),
                },
                _ => Line::Other,
            };
        }
    }
}
