//! Curator's format of a registration, with the payloads of Spring Cloud and of Dubbo by application.

use serde::Deserialize;
use serde_json::{Value, json};
use weir_model::requests::Scheme;

use super::{
    dubbo::scheme_of,
    instance::{Instance, Unused, instance},
};

/// The fields that matter here. Any of the optional ones may be null.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ServiceInstance {
    address: String,
    port: Option<u16>,
    ssl_port: Option<u16>,
    enabled: Option<bool>,
    #[serde(default)]
    payload: Value,
}

#[derive(Deserialize)]
struct DubboEndpoint {
    port: u16,
    protocol: String,
}

/// Reads the data of a znode. `configured` is the scheme of a plain `port`.
pub(super) fn read(data: &[u8], configured: Scheme) -> Instance {
    let found: ServiceInstance = serde_json::from_slice(data).map_err(|_| Unused::Malformed)?;
    let metadata = &found.payload["metadata"];
    let status = metadata["instance_status"].as_str();
    if found.enabled == Some(false)
        || status.is_some_and(|status| !status.eq_ignore_ascii_case("UP"))
    {
        return Err(Unused::Disabled);
    }
    let class = found.payload["@class"].as_str().unwrap_or_default();
    let (scheme, port) = match (
        metadata["dubbo.endpoints"].as_str(),
        found.port,
        found.ssl_port,
    ) {
        (Some(endpoints), ..) => dubbo_port(endpoints, configured)?,
        // Without the list, the port is that of the binary protocol.
        _ if class.starts_with("org.apache.dubbo.") => return Err(Unused::NotHttp),
        (_, port, Some(tls))
            if port.is_none_or(|port| port == tls) || configured == Scheme::Https =>
        {
            (Scheme::Https, tls)
        }
        (_, port, _) => (configured, port.ok_or(Unused::Malformed)?),
    };
    instance(scheme, &found.address, port)
}

/// Returns one port of a Dubbo application. All its instances have to choose the same protocol, whatever their
/// order: HTTP/2 comes first.
fn dubbo_port(endpoints: &str, configured: Scheme) -> Result<(Scheme, u16), Unused> {
    let endpoints: Vec<DubboEndpoint> =
        serde_json::from_str(endpoints).map_err(|_| Unused::Malformed)?;
    let usable = endpoints
        .iter()
        .filter_map(|DubboEndpoint { port, protocol }| {
            let is_http1 = scheme_of(protocol, Scheme::Http)? == Scheme::Http;
            Some((is_http1, scheme_of(protocol, configured)?, *port))
        });
    let (_, scheme, port) = usable.min().ok_or(Unused::NotHttp)?;
    Ok((scheme, port))
}

/// Returns the data of an ephemeral registration. It has no `enabled`, which older versions of Curator refuse.
pub(super) fn write(name: &str, id: &str, host: &str, port: u16, since_ms: u64) -> Vec<u8> {
    let parts = ["scheme", "://", "address", ":", "port"]
        .map(|value| json!({ "value": value, "variable": !value.starts_with(':') }));
    let registration = json!({
        "name": name,
        "id": id,
        "address": host,
        "port": port,
        "sslPort": null,
        "payload": null,
        "registrationTimeUTC": since_ms,
        "serviceType": "DYNAMIC",
        "uriSpec": { "parts": parts },
    });
    registration.to_string().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(fields: &str, configured: Scheme) -> Result<String, Unused> {
        let data = format!(r#"{{"name":"orders","address":"192.0.2.7",{fields}}}"#);
        read(data.as_bytes(), configured).map(|endpoint| endpoint.to_string())
    }

    #[test]
    fn registrations_match_the_table() {
        let spring =
            |status| format!(r#""port":80,"payload":{{"@class":"a.B","metadata":{{{status}}}}}"#);
        let dubbo = |endpoints: Value| {
            let metadata = json!({ "dubbo.endpoints": endpoints.to_string() });
            format!(r#""port":20880,"payload":{{"metadata":{metadata}}}"#)
        };
        let port = |port, protocol| json!({ "port": port, "protocol": protocol });
        let cases = [
            (
                r#""port":80,"sslPort":null,"payload":null,"uriSpec":null"#.to_owned(),
                Ok("http://192.0.2.7:80"),
            ),
            (
                r#""port":80,"sslPort":443,"payload":"text","enabled":true"#.to_owned(),
                Ok("http://192.0.2.7:80"),
            ),
            (
                r#""port":null,"sslPort":443"#.to_owned(),
                Ok("https://192.0.2.7:443"),
            ),
            (
                r#""port":80,"enabled":false"#.to_owned(),
                Err(Unused::Disabled),
            ),
            (
                r#""port":null,"sslPort":null"#.to_owned(),
                Err(Unused::Malformed),
            ),
            (r#""port":0"#.to_owned(), Err(Unused::Malformed)),
            (r#""port":65536"#.to_owned(), Err(Unused::Malformed)),
            (spring(""), Ok("http://192.0.2.7:80")),
            (
                spring(r#""instance_status":"UP""#),
                Ok("http://192.0.2.7:80"),
            ),
            (
                spring(r#""instance_status":"OUT_OF_SERVICE""#),
                Err(Unused::Disabled),
            ),
            (
                dubbo(json!([
                    port(20880, "dubbo"),
                    port(80, "rest"),
                    port(50051, "tri")
                ])),
                Ok("h2c://192.0.2.7:50051"),
            ),
            (dubbo(json!([port(80, "rest")])), Ok("http://192.0.2.7:80")),
            (dubbo(json!([port(20880, "dubbo")])), Err(Unused::NotHttp)),
            (dubbo(json!(7)), Err(Unused::Malformed)),
            (
                r#""port":20880,"payload":{"@class":"org.apache.dubbo.X"}"#.to_owned(),
                Err(Unused::NotHttp),
            ),
        ];
        for (fields, expected) in cases {
            assert_eq!(
                found(&fields, Scheme::Http),
                expected.map(str::to_owned),
                "{fields}"
            );
        }
    }

    #[test]
    fn the_configured_scheme_selects_the_port() {
        let both = r#""port":80,"sslPort":443"#;
        assert_eq!(found(both, Scheme::Https).unwrap(), "https://192.0.2.7:443");
        assert_eq!(found(both, Scheme::H2c).unwrap(), "h2c://192.0.2.7:80");
    }

    #[test]
    fn other_data_is_malformed() {
        let nested = "[".repeat(10_000);
        for data in [
            "",
            "192.0.2.7",
            "{}",
            r#"{"address":"a b/c","port":80}"#,
            &nested,
        ] {
            assert_eq!(read(data.as_bytes(), Scheme::Http), Err(Unused::Malformed));
        }
    }
}
