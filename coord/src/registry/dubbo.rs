//! Dubbo's protocols, and its registrations by interface: the name of a znode is a percent-encoded URL.

use weir_model::requests::{Registry, Scheme};

use super::instance::{Instance, Unused, instance};

/// The value of `registry.version` or `registry.group` that selects all, as for Dubbo's consumers.
const ANY: &str = "*";

/// The version and the group of a provider. An absent one is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Variant {
    version: String,
    group: String,
}

impl Variant {
    /// Checks that a registry selects the provider with this znode. Returns those parts of its variant
    /// for which the registry has no key: providers that differ in them are mixed by accident.
    pub(super) fn select(name: &str, registry: &Registry) -> Result<Self, Unused> {
        let url = percent_decoded(name).ok_or(Unused::Malformed)?;
        let part = |key, wanted: &Option<String>| {
            let found = parameter(&url, key).unwrap_or_default();
            match wanted {
                None => Some(found.to_owned()),
                Some(wanted) => (wanted == ANY || wanted == found).then(String::new),
            }
        };
        Ok(Self {
            version: part("version", &registry.version).ok_or(Unused::OtherVersion)?,
            group: part("group", &registry.group).ok_or(Unused::OtherGroup)?,
        })
    }
}

/// Returns the scheme for one of Dubbo's protocols. It has TLS if the `configured` scheme has.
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
    let authority = rest.split(['/', '?']).next().unwrap_or_default();
    let server = authority.rsplit('@').next().unwrap_or_default();
    let (host, port) = server.rsplit_once(':').ok_or(Unused::Malformed)?;
    let port = port.parse().map_err(|_| Unused::Malformed)?;
    let has =
        |key, value| parameter(&url, key).is_some_and(|found| found.eq_ignore_ascii_case(value));
    let weight = parameter(&url, "weight").and_then(|weight| weight.parse::<i64>().ok());
    if has("enabled", "false") || has("disabled", "true") || matches!(weight, Some(..=0)) {
        return Err(Unused::Disabled);
    }
    let scheme = scheme_of(protocol, configured).ok_or(Unused::NotHttp)?;
    let has_tls = has("ssl-enabled", "true");
    instance(if has_tls { Scheme::Https } else { scheme }, host, port)
}

fn parameter<'a>(url: &'a str, key: &str) -> Option<&'a str> {
    let mut pairs = url.split_once('?')?.1.split('&');
    pairs.find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='))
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
    fn a_parameter_is_found_only_by_its_whole_name() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut pairs = vec![
                "version=1=é",
                "versions=2",
                "dubbo.version=3",
                "a=version=4",
                "version",
                "",
            ];
            random.shuffle(&mut pairs);
            pairs.truncate(random.usize(..=6));
            let url = format!("tri://a:1/version=5?{}", pairs.join("&"));
            let name = String::from_iter(url.bytes().map(|byte| format!("%{byte:02x}")));
            let expected = pairs.contains(&"version=1=é").then_some("1=é");
            assert_eq!(
                parameter(&percent_decoded(&name).unwrap(), "version"),
                expected,
                "seed {seed}"
            );
        }
    }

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
