//! Values that are lists of prefixes or ports.

use std::net::{Ipv4Addr, SocketAddr};

use weir_model::{
    policy::PortRange,
    prefix::{Prefix, PrefixError},
};

use crate::{document::Value, misspelt_prefix::correction, problem::Diagnostic, reach};

/// The names of common ports.
const SERVICES: [(&str, u16); 12] = [
    ("bgp", 179),
    ("dns", 53),
    ("domain", 53),
    ("http", 80),
    ("https", 443),
    ("imaps", 993),
    ("ldap", 389),
    ("memcached", 11_211),
    ("ntp", 123),
    ("smtp", 25),
    ("snmp", 161),
    ("ssh", 22),
];

impl<'d> Value<'d> {
    /// Returns a list of one to `most` prefixes with their positions. Malformed ones are reported
    /// and left out.
    #[must_use]
    pub fn prefixes(&self, most: usize) -> Option<Vec<(Value<'d>, Prefix)>> {
        let elements = self.list(most)?;
        if elements.is_empty() {
            self.error(
                Diagnostic::new("an empty list would match everything")
                    .suggest("remove the key to match any address"),
            );
        }
        let read = |element: Value<'d>| {
            let found = element.parsed(prefix)?;
            if element.string()?.parse::<Prefix>() != Ok(found) {
                element.store_string(&found.to_string());
            }
            reach::check_address(&element, found);
            Some((element, found))
        };
        Some(elements.into_iter().filter_map(read).collect())
    }

    /// Returns a list of one to `most` ports and port ranges: sorted, with overlapping and adjacent
    /// ones merged. Malformed ones are reported and left out.
    #[must_use]
    pub fn port_ranges(&self, most: usize) -> Option<Vec<PortRange>> {
        let elements = self.list(most)?;
        if elements.is_empty() {
            self.error(
                Diagnostic::new("an empty list would match every port")
                    .suggest("remove the key to match any port"),
            );
        }
        Some(merged(elements.iter().filter_map(port_range).collect()))
    }
}

/// Parses `192.0.2.0/24`, the same with a netmask, or an address alone. Its advice is for a value in a TOML file.
///
/// # Errors
///
/// If the text has another form.
pub fn prefix(text: &str) -> Result<Prefix, Diagnostic> {
    prefix_with_advice(text, advice_for_value)
}

/// Parses a prefix as [`prefix`] does. `advice` returns the caller's suggestion for a text that is no prefix in any
/// notation, or `None` for an example.
///
/// # Errors
///
/// If the text has another form.
pub fn prefix_with_advice(
    text: &str,
    advice: fn(&str) -> Option<String>,
) -> Result<Prefix, Diagnostic> {
    let text = text.trim();
    let (address, length) = match text.split_once('/') {
        Some((address, length)) => (address, Some(length)),
        None => (text, None),
    };
    let address = address.trim_start_matches('[').trim_end_matches(']');
    let found = text.escape_debug();
    let mask = length.and_then(|length| length.parse::<Ipv4Addr>().ok());
    let plain = match (
        mask.map(|mask| (mask_length(mask), mask_length(!mask))),
        length,
    ) {
        (Some((Some(length), _)), _) => format!("{address}/{length}"),
        (Some((None, inverse)), _) => {
            let diagnostic = Diagnostic::new(format!("\"{found}\" has no netmask after the slash"));
            return Err(match inverse {
                Some(length) => diagnostic.suggest(format!("write \"{address}/{length}\"")),
                None => diagnostic.suggest("write the prefix length, like \"192.0.2.0/24\""),
            });
        }
        (None, Some(length)) => format!("{address}/{length}"),
        (None, None) => address.to_string(),
    };
    plain.parse().map_err(|error: PrefixError| match error {
        PrefixError::HostBits { masked } => Diagnostic::new(format!(
            "\"{found}\" is not a prefix: bits after the length are set"
        ))
        .suggest(format!("did you mean \"{masked}\"?")),
        PrefixError::Address | PrefixError::Length { .. } => {
            let example = || String::from("write it like \"192.0.2.0/24\" or \"2001:db8::/32\"");
            let advice = correction(text).or_else(|| advice(text));
            Diagnostic::new(format!("\"{found}\" is not a prefix: {error}"))
                .suggest(advice.unwrap_or_else(example))
        }
    })
}

/// Returns the length of a netmask, which has ones followed by zeros.
fn mask_length(mask: Ipv4Addr) -> Option<u32> {
    let ones = mask.to_bits().leading_ones();
    (mask.to_bits().count_ones() == ones).then_some(ones)
}

/// Returns a suggestion for a value in a TOML file that is not a prefix.
fn advice_for_value(text: &str) -> Option<String> {
    let parts: Vec<&str> = text
        .split([',', ' '])
        .filter(|part| !part.is_empty())
        .collect();
    let is_prefix = |part: &&str| part.parse::<Prefix>().is_ok();
    if parts.len() > 1 && parts.iter().all(is_prefix) {
        return Some(format!("write a list: [\"{}\"]", parts.join("\", \"")));
    }
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Some(format!(
            "write \"{}\", and the port in `ports`",
            address.ip()
        ));
    }
    let is_any = matches!(
        text.to_lowercase().as_str(),
        "any" | "all" | "anywhere" | "*"
    );
    is_any.then(|| String::from("remove the key to match any address"))
}

fn port_range(value: &Value<'_>) -> Option<PortRange> {
    if !value.is_string() {
        if !value.is_number() {
            value.expected("a port like 53, or a range like \"8000-8099\"");
            return None;
        }
        let port = value.integer(0..=u64::from(u16::MAX))?;
        let port = u16::try_from(port).ok()?;
        return Some(PortRange {
            first: port,
            last: port,
        });
    }
    let text = value.string()?;
    let plain = text.replace([':', '–'], "-");
    if plain != text {
        value.store_string(&plain);
    }
    value.parsed(|text| {
        let complain = || {
            Diagnostic::new(format!(
                "\"{}\" is not a port or a range of ports",
                text.escape_debug()
            ))
            .suggest(ports_meant(text))
        };
        let (first, last) = plain.split_once('-').unwrap_or((&plain, &plain));
        let port = |digits: &str| digits.trim().parse::<u16>().map_err(|_| complain());
        let (first, last) = (port(first)?, port(last)?);
        if first > last {
            return Err(
                Diagnostic::new(format!("the range \"{first}-{last}\" is backwards"))
                    .suggest(format!("did you mean \"{last}-{first}\"?")),
            );
        }
        Ok(PortRange { first, last })
    })
}

/// Returns a suggestion for a text that is not a port.
fn ports_meant(text: &str) -> String {
    let parts: Vec<&str> = text
        .split([',', ' '])
        .filter(|part| !part.is_empty())
        .collect();
    if parts.len() > 1 && parts.iter().all(|part| part.parse::<u16>().is_ok()) {
        return format!("write a list: [{}]", parts.join(", "));
    }
    let name = text.trim().to_lowercase();
    match SERVICES.iter().find(|(service, _)| *service == name) {
        Some((_, port)) => format!("write {port}"),
        None => String::from("write 53 or \"8000-8099\""),
    }
}

fn merged(mut ranges: Vec<PortRange>) -> Vec<PortRange> {
    ranges.sort_unstable();
    let mut merged: Vec<PortRange> = Vec::with_capacity(ranges.len());
    for range in ranges {
        match merged.last_mut() {
            Some(last) if u32::from(range.first) <= u32::from(last.last) + 1 => {
                last.last = last.last.max(range.last);
            }
            _ => merged.push(range),
        }
    }
    merged
}
