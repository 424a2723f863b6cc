//! Numbers and addresses as text. `write!` takes several times as long, and every request needs some.

use std::{fmt::Write as _, net::IpAddr};

use serde::Serialize;
use weir_model::names::printable_json;

/// Methods that append to a text.
pub trait Append {
    /// Appends text as it is.
    fn text(&mut self, text: &str) -> &mut Self;
    /// Appends a number in decimal.
    fn number(&mut self, number: impl itoa::Integer) -> &mut Self;
    /// Appends an address in its usual form.
    fn address(&mut self, address: IpAddr) -> &mut Self;
}

impl Append for String {
    #[inline]
    fn text(&mut self, text: &str) -> &mut Self {
        self.push_str(text);
        self
    }

    #[inline]
    fn number(&mut self, number: impl itoa::Integer) -> &mut Self {
        self.text(itoa::Buffer::new().format(number))
    }

    fn address(&mut self, address: IpAddr) -> &mut Self {
        let IpAddr::V4(address) = address else {
            let _ = write!(self, "{address}");
            return self;
        };
        let [first, others @ ..] = address.octets();
        others.into_iter().fold(self.number(first), |text, octet| {
            text.text(".").number(octet)
        })
    }
}

/// Appends a string of JSON, with the escapes of [`append_json_value`].
pub fn append_json(json: &mut String, text: &str) {
    let needs_escapes = text.bytes().fold(false, |found, byte| {
        found | matches!(byte, ..b' ' | b'"' | b'\\' | 0x80..)
    });
    if needs_escapes {
        append_json_value(json, &text);
    } else {
        json.text("\"").text(text).text("\"");
    }
}

/// Appends any value as JSON. Characters that change the direction of text or are invisible get escapes too.
pub fn append_json_value(json: &mut String, value: &impl Serialize) {
    // Texts and numbers always fit into memory.
    let text = serde_json::to_string(value).unwrap_or_default();
    if text.is_ascii() {
        json.push_str(&text);
    } else {
        json.push_str(&printable_json(&text));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_equal_those_of_the_libraries() {
        for seed in 0..2_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            for address in [
                IpAddr::V4(random.u32(..).into()),
                IpAddr::V6(random.u128(..).into()),
            ] {
                assert_eq!(*String::new().address(address), address.to_string());
            }
            let text = String::from_iter((0..seed % 8).map(|_| random.char(..'\u{100}')));
            let mut json = String::new();
            append_json(&mut json, &text);
            assert_eq!(json, printable_json(&serde_json::to_string(&text).unwrap()));
            assert_eq!(serde_json::from_str::<String>(&json).unwrap(), text);
        }
    }
}
