//! Dubbo's protocols, and its registrations by interface: the name of a znode is a percent-encoded URL.

use weir_model::requests::Scheme;

use super::instance::{Instance, Unused, instance};

/// Returns the scheme for one of Dubbo's protocols. Dubbo does not register whether it uses TLS, so the
/// registry's `configured` scheme decides that.
pub(super) fn scheme_of(protocol: &str, configured: Scheme) -> Option<Scheme> {
    let plain = match protocol {
        "tri" | "grpc" => Scheme::H2c,
        "rest" | "http" => Scheme::Http,
        _ => return None,
    };
    Some(if configured == Scheme::Https {
        configured
    } else {
        plain
    })
}

/// Reads the name of a provider's znode.
pub(super) fn read(name: &str, configured: Scheme) -> Instance {
    let url = percent_decoded(name).ok_or(Unused::Malformed)?;
    let (protocol, rest) = url.split_once("://").ok_or(Unused::Malformed)?;
    let (location, query) = rest.split_once('?').unwrap_or((rest, ""));
    let authority = location.split('/').next().unwrap_or_default();
    let server = authority.rsplit('@').next().unwrap_or_default();
    let (host, port) = server.rsplit_once(':').ok_or(Unused::Malformed)?;
    let port = port.parse().map_err(|_| Unused::Malformed)?;
    if query
        .split('&')
        .any(|pair| matches!(pair, "enabled=false" | "disabled=true"))
    {
        return Err(Unused::Disabled);
    }
    let scheme = scheme_of(protocol, configured).ok_or(Unused::NotHttp)?;
    instance(scheme, host, port)
}

fn percent_decoded(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(code, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn providers_match_the_table() {
        let cases = [
            (
                "tri%3A%2F%2F192.0.2.7%3A50051%2Fcom.example.Orders%3Fside%3Dprovider",
                Ok("h2c://192.0.2.7:50051"),
            ),
            ("grpc%3a%2f%2fOrders-1%3a50051", Ok("h2c://orders-1:50051")),
            (
                "rest%3A%2F%2Fme%3Asecret%40192.0.2.7%3A8080%2FOrders",
                Ok("http://192.0.2.7:8080"),
            ),
            (
                "rest%3A%2F%2F%5B2001%3Adb8%3A%3A7%5D%3A8080%2FOrders",
                Ok("http://[2001:db8::7]:8080"),
            ),
            (
                "dubbo%3A%2F%2F192.0.2.7%3A20880%2FOrders",
                Err(Unused::NotHttp),
            ),
            (
                "tri%3A%2F%2F192.0.2.7%3A1%2FOrders%3Fa%3Db%26enabled%3Dfalse",
                Err(Unused::Disabled),
            ),
            ("tri%3A%2F%2F192.0.2.7%2FOrders", Err(Unused::Malformed)),
            ("tri%3A%2F%2F192.0.2.7%3A65536", Err(Unused::Malformed)),
            ("tri%3A%2F%2F192.0.2.7%3A80%2", Err(Unused::Malformed)),
            ("%é", Err(Unused::Malformed)),
            ("providers", Err(Unused::Malformed)),
        ];
        for (name, expected) in cases {
            let found = read(name, Scheme::Http).map(|endpoint| endpoint.to_string());
            assert_eq!(found, expected.map(str::to_owned), "{name}");
        }
        assert_eq!(scheme_of("tri", Scheme::Https), Some(Scheme::Https));
    }
}
