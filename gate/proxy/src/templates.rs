//! A route's `request_headers` and `response_headers`, prepared once for each policy.

use std::{borrow::Cow, fmt::Write as _, net::IpAddr, sync::Arc};

use http::{HeaderMap, HeaderName, HeaderValue, header::HOST};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use weir_admission::{Identity, Pass};
use weir_gate_experiments::{Enrolment, FlagArms, Flags};
use weir_model::requests::{HeaderChanges, HeaderPart, Route};

use crate::secrets::{Secret, Secrets};

/// A host that no service has. It replaces [`DEFAULT_HOST`] if that has routes of its own, whose guards the request has
/// not passed.
pub(crate) const UNKNOWN_HOST: &str = "unknown.invalid";

/// The characters that are escaped in a user, a claim or a segment beside other text, so that they cannot pass for
/// that text's separators.
const ESCAPED_BESIDE_TEXT: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b'@');

/// The headers that one route sets.
pub(crate) struct RouteHeaders {
    request: Vec<(HeaderName, Template)>,
    response: Vec<(HeaderName, Template)>,
    /// The headers of a response that are removed or replaced.
    withheld: Vec<HeaderName>,
    /// True if a header needs the path as the client sent it.
    pub(crate) reads_path: bool,
}

impl RouteHeaders {
    pub(crate) fn new(route: &Route, secrets: &Arc<Secrets>, flags: &Flags) -> Self {
        let templates = |changes: &HeaderChanges| {
            let set = changes.set.iter();
            set.filter_map(|(name, parts)| {
                Some((
                    name.parse().ok()?,
                    Template::new(parts, secrets, flags, |name| route.variable_position(name)),
                ))
            })
            .collect()
        };
        Self {
            request: route
                .service()
                .map_or_else(Vec::new, |_| templates(&route.request_headers)),
            response: templates(&route.response_headers),
            withheld: route
                .response_headers
                .names()
                .flat_map(str::parse)
                .collect(),
            reads_path: route
                .sent_parts()
                .any(|part| matches!(part, HeaderPart::Path(_))),
        }
    }

    /// Sets the headers for the service. `sent_path` returns the path as the client sent it.
    #[inline]
    pub(crate) fn set_in_request<'a>(
        &self,
        pass: &Pass,
        enrolment: &Enrolment,
        address: IpAddr,
        sent_path: impl Fn() -> &'a str,
        headers: &mut HeaderMap,
    ) -> Result<(), MissingSecret> {
        for (name, template) in &self.request {
            let filled = template.fill(&Sources {
                address: Some(address),
                sent_path: if self.reads_path { sent_path() } else { "" },
                ..Sources::new(pass, enrolment)
            });
            if let Some(value) = filled? {
                headers.insert(name, value);
            } else if name == HOST {
                // A request needs a host, and the client must not choose it.
                headers.insert(HOST, HeaderValue::from_static(UNKNOWN_HOST));
            }
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn change_response(
        &self,
        pass: &Pass,
        enrolment: &Enrolment,
        headers: &mut HeaderMap,
    ) {
        for name in &self.withheld {
            headers.remove(name);
        }
        for (name, template) in &self.response {
            if let Ok(Some(value)) = template.fill(&Sources::new(pass, enrolment)) {
                headers.insert(name, value);
            }
        }
    }

    /// Returns the name of a secret that the gate lacks now.
    pub(crate) fn missing_secret(&self) -> Option<&str> {
        let mut secrets = self
            .request
            .iter()
            .flat_map(|(_, template)| &template.secrets);
        Some(&secrets.find(|secret| secret.text().is_none())?.name)
    }
}

/// The gate lacks a secret of the route. Clients do not learn its name.
#[derive(Debug)]
pub(crate) struct MissingSecret;

/// The values for placeholders. A response has neither `address` nor `sent_path`.
struct Sources<'a> {
    identity: Option<&'a Identity>,
    plan: Option<&'a str>,
    enrolment: &'a Enrolment,
    address: Option<IpAddr>,
    sent_path: &'a str,
}

impl<'a> Sources<'a> {
    fn new(pass: &'a Pass, enrolment: &'a Enrolment) -> Self {
        Self {
            identity: pass.identity(),
            plan: pass.plan(),
            enrolment,
            address: None,
            sent_path: "",
        }
    }

    fn user(&self) -> Option<Cow<'a, str>> {
        self.identity?.user.as_deref().map(Cow::from)
    }

    fn claim(&self, name: &str) -> Option<Cow<'a, str>> {
        let (_, value) = self.identity?.claims.iter().find(|(own, _)| own == name)?;
        Some(value.into())
    }

    fn segment(&self, position: usize) -> Option<Cow<'a, str>> {
        let decoded = weir_routing::segment(self.sent_path, position)?;
        String::from_utf8(decoded).ok().map(Cow::from)
    }
}

/// The value of one header.
struct Template {
    parts: Vec<HeaderPart>,
    /// The secrets in `parts`, in their order.
    secrets: Vec<Arc<Secret>>,
    /// Its flags, likewise.
    flags: Vec<Arc<FlagArms>>,
    /// The positions of its segments in the path, likewise; `None` if the route has no such variable.
    positions: Vec<Option<usize>>,
}

impl Template {
    fn new(
        parts: &[HeaderPart],
        secrets: &Arc<Secrets>,
        flags: &Flags,
        position: impl Fn(&str) -> Option<usize>,
    ) -> Self {
        let names = parts.iter().filter_map(HeaderPart::secret);
        Self {
            parts: parts.to_vec(),
            flags: parts
                .iter()
                .filter_map(|part| flags.find(part.flag()?))
                .cloned()
                .collect(),
            secrets: names.map(|name| secrets.follow(name)).collect(),
            positions: parts
                .iter()
                .filter_map(|part| match part {
                    HeaderPart::Path(name) => Some(position(name)),
                    _ => None,
                })
                .collect(),
        }
    }

    /// Returns the value for a client; `None` if it is empty, or if a user, a claim or a segment is missing or unusable.
    fn fill(&self, sources: &Sources<'_>) -> Result<Option<HeaderValue>, MissingSecret> {
        let Sources {
            identity,
            plan,
            enrolment,
            ..
        } = *sources;
        if let ([_], [flag]) = (&self.parts[..], &self.flags[..]) {
            return Ok(flag.value(enrolment).header.clone());
        }
        let mut text = String::new();
        let mut secrets = self.secrets.iter();
        let mut flags = self.flags.iter();
        let mut positions = self.positions.iter();
        let mut is_complete = true;
        for part in &self.parts {
            match part {
                HeaderPart::Text(fixed) => text.push_str(fixed),
                HeaderPart::Customer => {
                    push_escaped(&mut text, identity.map_or("", |known| &known.customer))
                }
                HeaderPart::Auth => {
                    push_escaped(&mut text, identity.map_or("", |known| &known.auth))
                }
                HeaderPart::Plan => push_escaped(&mut text, plan.unwrap_or_default()),
                HeaderPart::Flag(_) => {
                    text.push_str(flags.next().map_or("", |flag| flag.value(enrolment).text()))
                }
                HeaderPart::Secret(_) => {
                    let secret = secrets.next().and_then(|secret| secret.text());
                    text.push_str(secret.ok_or(MissingSecret)?.expose());
                }
                HeaderPart::Address => text.extend(sources.address.as_ref().map(IpAddr::to_string)),
                HeaderPart::User => is_complete &= self.push_chosen(&mut text, sources.user()),
                HeaderPart::Claim(name) => {
                    is_complete &= self.push_chosen(&mut text, sources.claim(name))
                }
                HeaderPart::Path(_) => {
                    let segment = positions
                        .next()
                        .and_then(|&position| sources.segment(position?));
                    is_complete &= self.push_chosen(&mut text, segment);
                }
            }
        }
        // Only bytes may go beyond ASCII, as a client's name or a segment of its path does.
        let mut value = HeaderValue::try_from(text.into_bytes())
            .ok()
            .filter(|value| is_complete && !value.is_empty());
        if let Some(value) = &mut value {
            // This hides it from `Debug`, and keeps it out of the compression table that clients share in HTTP/2.
            value.set_sensitive(!self.secrets.is_empty());
        }
        Ok(value)
    }

    /// Appends a value that a client can choose. Returns false if it is missing, or if a service could read it as
    /// another value: parsers of headers trim blanks, and end a line at control characters.
    fn push_chosen(&self, text: &mut String, value: Option<Cow<'_, str>>) -> bool {
        let is_usable = |value: &Cow<'_, str>| {
            !value.is_empty() && value.trim() == value && !value.contains(char::is_control)
        };
        let Some(value) = value.filter(is_usable) else {
            return false;
        };
        if self.parts.len() == 1 {
            text.push_str(&value);
        } else {
            text.extend(utf8_percent_encode(&value, ESCAPED_BESIDE_TEXT));
        }
        true
    }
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

    fn template(parts: &[HeaderPart]) -> Template {
        Template::new(parts, &Secrets::new(None), &Flags::default(), |_| None)
    }

    fn fill(template: &Template, identity: Option<&Identity>) -> Option<HeaderValue> {
        let (pass, enrolment) = (Pass::default(), Enrolment::default());
        template
            .fill(&Sources {
                identity,
                ..Sources::new(&pass, &enrolment)
            })
            .unwrap()
    }

    #[test]
    fn debug_output_hides_a_secret() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("key"), "sesame").unwrap();
        let secrets = Secrets::new(Some(directory.path().into()));
        let template = Template::new(
            &[HeaderPart::Secret("key".into())],
            &secrets,
            &Flags::default(),
            |_| None,
        );
        let value = fill(&template, None).unwrap();
        assert!(value == "sesame" && !format!("{value:?}").contains("sesame"));
    }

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
                user: None,
                plan: None,
                scopes: Vec::new(),
                claims: Vec::new(),
            };
            let parts = [HeaderPart::Customer, HeaderPart::Plan];
            assert_eq!(fill(&template(&parts), Some(&identity)).unwrap(), expected);
        }
        assert_eq!(fill(&template(&[HeaderPart::Customer]), None), None);
    }
}
