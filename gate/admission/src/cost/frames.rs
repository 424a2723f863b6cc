//! The payloads of `application/vnd.amazon.eventstream`, in which Bedrock streams.
//!
//! A frame has a prelude with two lengths and a checksum, then headers, the payload, and another checksum.
//! The client verifies the checksums. A payload of `InvokeModelWithResponseStream` is an envelope, whose member
//! `bytes` has the model's own document in Base64.

use std::sync::{Arc, LazyLock};

use bytes::Buf as _;

use super::{
    paths::{Leaf, Paths},
    scanner::{Scanner, Sink},
};

const PRELUDE_BYTES: usize = 12;
const CHECKSUM_BYTES: usize = 4;

static ENVELOPE: LazyLock<Arc<Paths>> = LazyLock::new(|| {
    let mut paths = Paths::new();
    paths.insert("bytes", Leaf::Text);
    Arc::new(paths)
});

/// A reader that stores no frame.
pub(super) struct Frames {
    prelude: [u8; PRELUDE_BYTES],
    /// The position of the next byte in its frame.
    offset: usize,
    envelope: Scanner,
    /// Present once the payload has turned out to be an envelope.
    decoder: Option<Base64>,
}

impl Frames {
    pub(super) fn new() -> Self {
        Self {
            prelude: [0; PRELUDE_BYTES],
            offset: 0,
            envelope: Scanner::new(ENVELOPE.clone()),
            decoder: None,
        }
    }

    /// Passes the document of each frame to the scanner. Nothing is read after impossible lengths.
    pub(super) fn read(&mut self, bytes: &[u8], scanner: &mut Scanner, sink: &mut impl Sink) {
        for &byte in bytes {
            if let Some(place) = self.prelude.get_mut(self.offset) {
                *place = byte;
                self.offset += 1;
                continue;
            }
            let mut lengths = self.prelude.as_slice();
            let frame_end = lengths.get_u32() as usize;
            let payload_start = PRELUDE_BYTES.saturating_add(lengths.get_u32() as usize);
            let payload_end = frame_end.saturating_sub(CHECKSUM_BYTES);
            if payload_start > payload_end {
                return;
            }
            if (payload_start..payload_end).contains(&self.offset) {
                self.push_payload(byte, scanner, sink);
            }
            self.offset += 1;
            if self.offset == frame_end {
                self.offset = 0;
                self.decoder = None;
                self.envelope.restart();
                scanner.restart();
            }
        }
    }

    fn push_payload(&mut self, byte: u8, scanner: &mut Scanner, sink: &mut impl Sink) {
        let mut wrapped = Wrapped(None);
        self.envelope.push(byte, &mut wrapped);
        if let Some(digit) = wrapped.0 {
            let decoder = self.decoder.get_or_insert_with(|| {
                scanner.unwrap_document();
                Base64::default()
            });
            if let Some(decoded) = decoder.push(digit) {
                scanner.push(decoded, sink);
            }
        } else if self.decoder.is_none() {
            scanner.push(byte, sink);
        }
    }
}

/// A byte of a payload, if it lies in the member `bytes`.
struct Wrapped(Option<u8>);

impl Sink for Wrapped {
    fn text(&mut self, byte: u8) {
        self.0 = Some(byte);
    }
}

/// A decoder that takes one digit at a time. It skips padding, and the backslash of JSON's `\/`.
#[derive(Default)]
struct Base64 {
    bits: u16,
    unused_bits: u8,
}

impl Base64 {
    fn push(&mut self, digit: u8) -> Option<u8> {
        let value = match digit {
            b'A'..=b'Z' => digit - b'A',
            b'a'..=b'z' => digit - b'a' + 26,
            b'0'..=b'9' => digit - b'0' + 52,
            b'+' => 62,
            b'/' => 63,
            _ => return None,
        };
        self.bits = self.bits << 6 | u16::from(value);
        self.unused_bits += 6;
        self.unused_bits = self.unused_bits.checked_sub(8)?;
        Some((self.bits >> self.unused_bits) as u8)
    }
}
