//! Numbers, booleans and addresses as Go reads them, since the reference server is a Go program.

use std::path::PathBuf;

use crate::address::{Address, XdsAddress};

/// Parses an integer. `0x` is hexadecimal, `0b` binary, and `0o` or a leading zero octal.
pub(crate) fn integer(text: &str) -> Option<i64> {
    let text = text.replace('_', "").to_ascii_lowercase();
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(&text);
    let (digits, radix) = match unsigned.split_at_checked(2) {
        Some(("0x", digits)) => (digits, 16),
        Some(("0o", digits)) => (digits, 8),
        Some(("0b", digits)) => (digits, 2),
        _ if unsigned.starts_with('0') => (unsigned, 8),
        _ => (unsigned, 10),
    };
    if digits.starts_with(['+', '-']) {
        return None;
    }
    let number = i128::from_str_radix(digits, radix).ok()?;
    let sign = if text.starts_with('-') { -1 } else { 1 };
    (sign * number).try_into().ok()
}

pub(crate) fn boolean(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

/// Parses a port. With 0, the system chooses one.
pub(crate) fn port(text: &str) -> Option<u16> {
    integer(text)?.try_into().ok()
}

pub(crate) fn address(host: &str, port: u16) -> Address {
    let host = host.trim().trim_matches(['[', ']']).to_owned();
    Address { host, port }
}

/// Parses `HOST:PORT` or `:PORT`.
pub(crate) fn host_and_port(text: &str, default_host: &str) -> Option<Address> {
    let (host, number) = text.rsplit_once(':')?;
    let host = if host.is_empty() { default_host } else { host };
    (!host.contains('/')).then_some(address(host, port(number)?))
}

/// Returns the path of a Unix socket. `@` begins an abstract name.
pub(crate) fn socket(text: &str) -> PathBuf {
    text.strip_prefix('@')
        .map_or_else(|| text.into(), |name| format!("\0{name}").into())
}

/// Parses a target of gRPC. A name server in a `dns:` target is ignored.
pub(crate) fn target(text: &str) -> Option<XdsAddress> {
    let tcp = |text: &str| host_and_port(text, "localhost").map(XdsAddress::Tcp);
    let (scheme, rest) = text.split_once(':')?;
    let path = match rest.strip_prefix("//") {
        Some(rest) => &rest[rest.find('/')?..],
        None => rest,
    };
    let name = path.trim_start_matches('/');
    match scheme {
        _ if name.is_empty() => None,
        // A host may have the name of a scheme.
        _ if port(rest).is_some() => tcp(text),
        "unix" if path == rest || rest.starts_with("///") => Some(XdsAddress::Unix(socket(path))),
        "unix-abstract" => Some(XdsAddress::Unix(socket(&format!("@{path}")))),
        "dns" if !name.contains(':') || name.ends_with(']') => tcp(&format!("{name}:443")),
        "dns" | "passthrough" => tcp(name),
        _ => tcp(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_have_the_forms_of_grpc() {
        for (text, expected) in [
            (":7", "localhost:7"),
            ("[::1]:7", "[::1]:7"),
            ("dns:7", "dns:7"),
            ("dns:plane:7", "plane:7"),
            ("dns:///plane", "plane:443"),
            ("dns://192.0.2.1:53/plane:7", "plane:7"),
            ("passthrough:///plane:7", "plane:7"),
            ("unix:a.sock", "unix:a.sock"),
            ("unix:/run/a:7", "unix:/run/a:7"),
            ("unix:///run/a", "unix:/run/a"),
            ("unix-abstract:a", "unix:@a"),
        ] {
            assert_eq!(target(text).expect(text).to_string(), expected);
        }
        for text in [
            "plane",
            "unix:",
            "unix://run/a",
            "dns:///plane:x",
            "http://plane:7",
        ] {
            assert_eq!(target(text), None, "{text}");
        }
    }

    #[test]
    fn random_targets_never_give_a_host_with_a_slash() {
        let parts = ["unix:", "dns:", "/", "//", ":", "[", "]", "ü", "7", "@"];
        for seed in 0..5_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let text: String = (0..seed % 7).filter_map(|_| random.choice(parts)).collect();
            if let Some(XdsAddress::Tcp(address)) = target(&text) {
                assert!(!address.host.contains('/'), "seed {seed}: {text}");
            }
        }
    }

    #[test]
    fn integers_have_the_forms_of_go() {
        for (text, expected) in [
            ("0", Some(0)),
            ("+12", Some(12)),
            ("-12", Some(-12)),
            ("1_000", Some(1_000)),
            ("0x1F", Some(31)),
            ("010", Some(8)),
            ("0o10", Some(8)),
            ("0b11", Some(3)),
            ("08", None),
            ("--1", None),
            ("0x", None),
            ("1.0", None),
            ("9223372036854775808", None),
            ("", None),
        ] {
            assert_eq!(integer(text), expected, "{text}");
        }
    }
}
