//! Actions, about which applications ask a gate.

use alloc::{string::String, vec::Vec};
use core::fmt::Write as _;

/// A thing that an application does, such as sending a text message. It is like a route without HTTP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Action {
    /// The name.
    pub name: String,
    /// The names of the fields that its calls may have beside those of all calls.
    pub attributes: Vec<String>,
    /// The positions of its limits, in ascending order.
    pub limits: Vec<usize>,
}

/// Appends an attribute's value to a key. It percent-encodes `,`, `%` and bytes that are not UTF-8, so that different
/// values give different keys.
pub fn push_attribute(key: &mut String, value: &[u8]) {
    for chunk in value.utf8_chunks() {
        let mut rest = chunk.valid();
        while let Some(position) = rest.bytes().position(|byte| matches!(byte, b',' | b'%')) {
            key.push_str(&rest[..position]);
            push_encoded(key, rest.as_bytes()[position]);
            rest = &rest[position + 1..];
        }
        key.push_str(rest);
        for &byte in chunk.invalid() {
            push_encoded(key, byte);
        }
    }
}

fn push_encoded(key: &mut String, byte: u8) {
    let _ = write!(key, "%{byte:02X}");
}
