//! An authenticated client, and its names in headers.

use std::fmt::Write as _;

use http::HeaderValue;
use weir_model::requests::{HeaderPart, Route};

/// An authenticated client.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Identity {
    /// The name of the `[[auth]]` entry that accepted it.
    pub auth: String,
    /// Its name within that entry; any text.
    pub customer: String,
    /// Its plan; any text.
    pub plan: Option<String>,
    /// The scopes that it was granted.
    pub scopes: Vec<String>,
}

/// Returns the plan of a client, which has an identity or may be anonymous.
pub(super) fn plan(identity: Option<&Identity>, is_anonymous: bool) -> Option<&str> {
    match identity {
        Some(identity) => identity.plan.as_deref(),
        None => is_anonymous.then_some(Route::ANONYMOUS),
    }
}

/// Returns the value of a header for a client; `None` if it is empty.
pub(super) fn fill(
    parts: &[HeaderPart],
    identity: Option<&Identity>,
    plan: Option<&str>,
) -> Option<HeaderValue> {
    let mut value = String::new();
    for part in parts {
        let name = match part {
            HeaderPart::Text(text) => {
                value.push_str(text);
                continue;
            }
            HeaderPart::Customer => identity.map(|identity| &*identity.customer),
            HeaderPart::Auth => identity.map(|identity| &*identity.auth),
            HeaderPart::Plan => plan,
            HeaderPart::Secret(_) => return None,
        };
        push_escaped(&mut value, name.unwrap_or_default());
    }
    let value = HeaderValue::try_from(value).ok();
    value.filter(|value| !value.is_empty())
}

/// Appends a name. Bytes that a parser of headers would refuse, trim or split at are
/// percent-encoded, so different names stay different.
fn push_escaped(value: &mut String, name: &str) {
    for (index, byte) in name.bytes().enumerate() {
        let is_plain = match byte {
            b'%' | b'"' | b',' | b';' | b'\\' => false,
            b' ' => index > 0 && index + 1 < name.len(),
            _ => byte.is_ascii_graphic(),
        };
        if is_plain {
            value.push(byte.into());
        } else {
            let _ = write!(value, "%{byte:02X}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text_in_headers() {
        for (customer, expected) in [
            ("auth0|ada@example.net", "auth0|ada@example.net"),
            ("Acme Ltd", "Acme Ltd"),
            (" admin ", "%20admin%20"),
            ("a\r\nx-admin: 1", "a%0D%0Ax-admin: 1"),
            ("a;plan=gold,\"b\"", "a%3Bplan=gold%2C%22b%22"),
            ("Zoë%0A", "Zo%C3%AB%250A"),
            ("{plan}", "{plan}"),
        ] {
            let identity = Identity {
                auth: "staff".into(),
                customer: customer.into(),
                plan: None,
                scopes: Vec::new(),
            };
            let parts = [HeaderPart::Customer, HeaderPart::Plan];
            assert_eq!(fill(&parts, Some(&identity), None).unwrap(), expected);
        }
        assert_eq!(fill(&[HeaderPart::Customer], None, None), None);
    }
}
