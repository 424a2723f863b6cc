//! The address of a client, also behind trusted proxies.

use std::net::{IpAddr, SocketAddr};

use http::{HeaderMap, HeaderName, HeaderValue};
use weir_model::prefix::Prefix;

/// The other end of a connection: the socket's peer, or the source in the PROXY protocol.
pub(crate) struct Peer {
    pub(crate) address: IpAddr,
    /// The address as the value of a header.
    pub(crate) text: HeaderValue,
    /// True if its headers may name the client.
    pub(crate) is_trusted: bool,
    /// True if it may send subrequests.
    pub(crate) may_send_subrequests: bool,
    /// True if it is the client, and packets from it carry its address.
    pub(crate) is_direct: bool,
    pub(crate) is_tls: bool,
}

pub(crate) fn is_trusted(proxies: &[Prefix], address: IpAddr) -> bool {
    let covers = |prefix: &Prefix| Prefix::containing(address, prefix.length()) == Some(*prefix);
    proxies.iter().any(covers)
}

pub(crate) fn to_header(address: IpAddr) -> HeaderValue {
    HeaderValue::try_from(address.to_string()).unwrap_or(HeaderValue::from_static("unknown"))
}

/// Returns the last address in the header `name` that is no trusted proxy, or else `peer`, which has sent it and may
/// name its client. The search ends at an unreadable entry, since no trusted proxy wrote those before it.
pub(crate) fn client(
    peer: IpAddr,
    headers: &HeaderMap,
    name: &HeaderName,
    proxies: &[Prefix],
) -> IpAddr {
    let lines = headers.get_all(name).into_iter().rev();
    let entries = lines.flat_map(|line| rsplit_unquoted(line.as_bytes(), b','));
    let mut client = peer;
    for earlier in entries.map_while(parse_entry) {
        client = earlier.to_canonical();
        if !is_trusted(proxies, client) {
            break;
        }
    }
    client
}

/// Splits at each separator outside quoted text (RFC 7239, section 4), from the end. A client writes the start of a
/// line, so its open quotation mark must not hide what proxies have appended.
fn rsplit_unquoted(text: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let text = rest?;
        let mut is_quoted = false;
        let found = (0..text.len()).rfind(|&at| {
            let escapes = || text[..at].iter().rev().take_while(|&&byte| byte == b'\\');
            is_quoted ^= text[at] == b'"' && !(is_quoted && escapes().count() % 2 == 1);
            text[at] == separator && !is_quoted
        });
        rest = found.map(|at| &text[..at]);
        Some(&text[found.map_or(0, |at| at + 1)..])
    })
}

/// Parses an address with or without a port, or an element of `Forwarded` with one `for`.
fn parse_entry(entry: &[u8]) -> Option<IpAddr> {
    let mut named = rsplit_unquoted(entry, b';').filter_map(|pair| {
        let (key, value) = pair.split_at(pair.iter().position(|&byte| byte == b'=')?);
        key.trim_ascii()
            .eq_ignore_ascii_case(b"for")
            .then(|| &value[1..])
    });
    let value = named.next().unwrap_or(entry);
    if named.next().is_some() {
        return None;
    }
    let text = str::from_utf8(value).ok()?.trim().trim_matches('"');
    let with_port = || text.parse().ok().as_ref().map(SocketAddr::ip);
    text.trim_matches(['[', ']'])
        .parse()
        .ok()
        .or_else(with_port)
}

#[cfg(test)]
mod tests {
    use http::header::FORWARDED;

    use super::*;

    #[test]
    fn the_client_is_the_last_address_that_is_no_trusted_proxy() {
        let proxies = ["198.51.100.0/24".parse().unwrap()];
        let name = HeaderName::from_static("x-forwarded-for");
        for (peer, lines, expected) in [
            ("192.0.2.1", "192.0.2.99, 198.51.100.2", "192.0.2.99"),
            ("198.51.100.1", "203.0.113.9, 192.0.2.99", "192.0.2.99"),
            (
                "198.51.100.1",
                "203.0.113.9\n192.0.2.99,198.51.100.2",
                "192.0.2.99",
            ),
            ("198.51.100.1", "ä, ::ffff:192.0.2.99", "192.0.2.99"),
            ("198.51.100.1", "192.0.2.99:4711", "192.0.2.99"),
            (
                "198.51.100.1",
                "for=a, by=b;For=\"[2001:db8::1]:47\"",
                "2001:db8::1",
            ),
            ("198.51.100.1", "203.0.113.9, unknown", "198.51.100.1"),
            ("198.51.100.1", "198.51.100.2", "198.51.100.2"),
            ("198.51.100.1", "", "198.51.100.1"),
        ] {
            let header = |line: &str| (name.clone(), line.as_bytes().try_into().unwrap());
            let headers = lines.lines().map(header).collect();
            let found = client(peer.parse().unwrap(), &headers, &name, &proxies);
            assert_eq!(found.to_string(), expected, "{lines}");
        }
    }

    #[test]
    fn no_text_of_the_client_names_an_address_in_forwarded() {
        let proxy: IpAddr = "198.51.100.1".parse().unwrap();
        let proxies = ["198.51.100.0/24".parse().unwrap()];
        let pieces = [
            ";",
            ",",
            "\"",
            "\\",
            " ",
            "for=192.0.2.1",
            "192.0.2.1",
            "host=",
            "ä",
        ];
        for seed in 0..5_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut text = || String::from_iter((0..5).filter_map(|_| random.choice(pieces)));
            let own = text();
            let host = text().replace('\\', "\\\\").replace('"', "\\\"");
            for element in [
                format!("host=\"{host}\";for=203.0.113.9"),
                format!("for=\"203.0.113.9:47\";host=\"{host}\", for=198.51.100.2"),
            ] {
                let line = format!("{own}, {element}");
                let headers =
                    HeaderMap::from_iter([(FORWARDED, line.as_bytes().try_into().unwrap())]);
                let found = client(proxy, &headers, &FORWARDED, &proxies);
                assert_eq!(found.to_string(), "203.0.113.9", "seed {seed}: {line}");
            }
        }
    }
}
