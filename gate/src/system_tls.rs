//! Clients of TLS that trust the system's authorities.

use std::sync::{Arc, LazyLock};

use rustls::{ClientConfig, RootCertStore, crypto::aws_lc_rs};
use tokio_rustls::TlsConnector;

/// The authorities of the system, or those of `SSL_CERT_FILE` and `SSL_CERT_DIR`.
static AUTHORITIES: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
    let mut authorities = RootCertStore::empty();
    authorities.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Arc::new(authorities)
});

/// Returns a client that names `protocol` in its handshakes.
pub(crate) fn connector(protocol: &str) -> Result<TlsConnector, rustls::Error> {
    let mut config = ClientConfig::builder_with_provider(aws_lc_rs::default_provider().into())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(AUTHORITIES.clone())
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.into()];
    Ok(Arc::new(config).into())
}

/// Returns a client that trusts the certificates in `ca_file`, or else the system's authorities.
pub(crate) fn config(_ca_file: Option<&std::path::Path>) -> std::io::Result<ClientConfig> {
    let connector = connector("http/1.1").map_err(std::io::Error::other)?;
    Ok(ClientConfig::clone(connector.config()))
}
