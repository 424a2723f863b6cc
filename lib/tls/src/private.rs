//! TLS within one process, over a loopback port that every user of the host can reach.

use std::{net::Ipv4Addr, sync::Arc};

use rcgen::{CertifiedKey, generate_simple_self_signed};
use rustls::{
    RootCertStore, ServerConfig,
    crypto::aws_lc_rs,
    pki_types::{PrivatePkcs8KeyDer, pem::PemObject as _},
    server::WebPkiClientVerifier,
};
use tokio_rustls::TlsAcceptor;

/// A certificate that both ends present and trust. Its key exists only in memory, so no other
/// process can connect.
pub struct PrivateLink {
    /// The server's end.
    pub acceptor: TlsAcceptor,
    /// The certificate, as PEM.
    pub certificate: String,
    /// Its key, as PEM.
    pub key: String,
}

impl PrivateLink {
    /// Creates a new certificate.
    ///
    /// # Errors
    ///
    /// If no random numbers are available. The text is for people.
    pub fn new() -> Result<Self, String> {
        let names = [Ipv4Addr::LOCALHOST.to_string()];
        let CertifiedKey { cert, signing_key } =
            generate_simple_self_signed(names).map_err(|error| error.to_string())?;
        let (certificate, key) = (cert.pem(), signing_key.serialize_pem());
        let config = server(cert.der().clone(), &key).map_err(|error| error.to_string())?;
        Ok(Self {
            acceptor: TlsAcceptor::from(Arc::new(config)),
            certificate,
            key,
        })
    }
}

fn server(
    certificate: rustls::pki_types::CertificateDer<'static>,
    key: &str,
) -> Result<ServerConfig, Box<dyn std::error::Error>> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let mut trusted = RootCertStore::empty();
    trusted.add(certificate.clone())?;
    let clients =
        WebPkiClientVerifier::builder_with_provider(trusted.into(), provider.clone()).build()?;
    let key = PrivatePkcs8KeyDer::from_pem_slice(key.as_bytes())?;
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(clients)
        .with_single_cert(vec![certificate], key.into())?;
    Ok(config)
}

#[cfg(test)]
mod tests {
    use rustls::{ClientConfig, pki_types::CertificateDer};
    use tokio::{io::AsyncReadExt as _, io::AsyncWriteExt as _, io::duplex};
    use tokio_rustls::TlsConnector;

    use super::*;

    /// Returns true if the server accepts a client that trusts `link` and shows `own`.
    async fn is_accepted(link: &PrivateLink, own: Option<&PrivateLink>) -> bool {
        let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).expect("PEM");
        let mut trusted = RootCertStore::empty();
        trusted.add(der(&link.certificate)).expect("an anchor");
        let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_root_certificates(trusted);
        let config = match own {
            None => config.with_no_client_auth(),
            Some(own) => {
                let key = PrivatePkcs8KeyDer::from_pem_slice(own.key.as_bytes()).expect("PEM");
                let own = vec![der(&own.certificate)];
                config
                    .with_client_auth_cert(own, key.into())
                    .expect("a pair")
            }
        };
        let (near, far) = duplex(1 << 16);
        let connector = TlsConnector::from(Arc::new(config));
        let name = Ipv4Addr::LOCALHOST
            .to_string()
            .try_into()
            .expect("an address");
        let client = async {
            let mut stream = connector.connect(name, near).await.ok()?;
            stream.read_u8().await.ok()
        };
        let server = async {
            if let Ok(mut stream) = link.acceptor.accept(far).await {
                let _ = stream.write_all(b"!").await;
                let _ = stream.shutdown().await;
            }
        };
        tokio::join!(client, server).0.is_some()
    }

    #[tokio::test]
    async fn other_processes_cannot_connect() {
        let [link, other] = [(); 2].map(|()| PrivateLink::new().expect("a link"));
        assert!(is_accepted(&link, Some(&link)).await);
        assert!(!is_accepted(&link, None).await);
        assert!(!is_accepted(&link, Some(&other)).await);
    }
}
