//! TLS between Envoy and the server.

use serde_json::json;

use super::support::{Authority, Envoy, EnvoyConfig, Server, limits, until};

const TENANT: [(&str, &str); 1] = [("x-tenant", "acme")];

/// Starts an Envoy that trusts one authority, and has a certificate of another one, if any.
async fn envoy(server: &Server, trusted: &Authority, own: Option<(&Authority, &str)>) -> Envoy {
    let own = own.map(|(authority, name)| {
        let (certificate, key) = authority.issue(name);
        json!({ "certificate_chain": { "filename": certificate }, "private_key": { "filename": key } })
    });
    let mut config = EnvoyConfig::new(&[server.grpc]);
    config.cluster["transport_socket"] = json!({ "name": "tls", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
        "common_tls_context": {
            "tls_certificates": own.as_slice(),
            "validation_context": { "trusted_ca": { "filename": trusted.path() } },
        },
    }});
    config.start().await
}

/// Returns a server that refuses every request, so that only an error lets one pass.
fn server(authority: &Authority) -> Server {
    let (certificate, key) = authority.issue("ratelimit.test");
    Server::new(&limits("- {key: tenant, <0>}"))
        .with("GRPC_SERVER_USE_TLS", true)
        .with("GRPC_SERVER_TLS_CERT", certificate.display())
        .with("GRPC_SERVER_TLS_KEY", key.display())
}

#[tokio::test]
async fn clients_need_a_certificate_with_the_name() {
    let (authority, foreign) = (Authority::new(), Authority::new());
    let server = server(&authority)
        .with("GRPC_CLIENT_TLS_CACERT", authority.path().display())
        .with("GRPC_CLIENT_TLS_SAN", "envoy.test");
    let server = server.start().await;
    for (own, expected) in [
        (Some((&authority, "envoy.test")), (429, 0)),
        (Some((&authority, "other.test")), (200, 1)),
        (Some((&foreign, "envoy.test")), (200, 1)),
        (None, (200, 1)),
    ] {
        let envoy = envoy(&server, &authority, own).await;
        let status = envoy.send("/", &TENANT).await.status;
        assert_eq!((status, envoy.errors().await), expected);
    }
    assert!(server.log().contains("not valid for name \"envoy.test\""));
}

#[tokio::test]
async fn a_new_certificate_is_used_without_a_restart() {
    let (old, new) = (Authority::new(), Authority::new());
    let server = server(&old).start().await;
    let envoy = envoy(&server, &new, None).await;
    assert_eq!(envoy.send("/", &TENANT).await.status, 200);
    let (certificate, key) = new.issue("ratelimit.test");
    for (file, name) in [
        (certificate, "GRPC_SERVER_TLS_CERT"),
        (key, "GRPC_SERVER_TLS_KEY"),
    ] {
        std::fs::rename(file, &server.variables[name]).unwrap();
    }
    let is_refused = async || envoy.send("/", &TENANT).await.status == 429;
    until("Envoy accepts the certificate", is_refused).await;
}
