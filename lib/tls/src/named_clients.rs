//! TLS for a gRPC port whose clients are other programs, such as Envoy. Their certificates have host
//! names, not identities of Weir.

use std::{io, path::PathBuf, sync::Arc};

use rustls::{
    ServerConfig,
    client::verify_server_name,
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, ServerName},
    server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier},
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tracing::warn;

use crate::{
    TlsError, WatchedFiles,
    credentials::ALPN,
    named::authorities,
    pem::{certificates, key},
    refusal_log::Refusals,
};

/// PEM files for such a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedClientFiles {
    /// The server's certificate, followed by intermediate ones.
    pub certificate: PathBuf,
    /// Its key.
    pub key: PathBuf,
    /// The authorities of the clients. `None` accepts clients without a certificate.
    pub ca: Option<PathBuf>,
}

/// Accepts such clients, with TLS 1.2 or 1.3. Credentials follow their files.
#[derive(Clone, Debug)]
pub struct NamedClients {
    acceptor: Arc<WatchedFiles<TlsAcceptor>>,
    name: Option<String>,
    refusals: Refusals,
}

impl NamedClients {
    /// Reads the files. With `name`, a client's certificate must be valid for that host name.
    ///
    /// # Errors
    ///
    /// [`TlsError`] names the file and the error.
    pub fn load(files: NamedClientFiles, name: Option<String>) -> Result<Self, TlsError> {
        let mut all = vec![files.certificate.clone(), files.key.clone()];
        all.extend(files.ca.clone());
        let (chain, authorities) = (Some(files.certificate.clone()), files.ca.clone());
        let acceptor = WatchedFiles::new(all, move |_| acceptor(&files))?;
        let acceptor = Arc::new(acceptor.with_certificates(chain, authorities));
        Ok(Self {
            acceptor,
            name,
            refusals: Refusals::default(),
        })
    }

    /// Adds the certificates to [`certificate_ends`](crate::certificate_ends), under this use.
    #[must_use]
    pub fn announced_as(self, name: &'static str) -> Self {
        let source = self.clone();
        crate::ends::announce(name, move || source.acceptor.ends());
        self
    }

    /// Starts TLS on an accepted connection.
    ///
    /// # Errors
    ///
    /// If the handshake fails, or the client's certificate lacks the name.
    pub async fn accept<S>(&self, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.handshake(stream).await.inspect_err(|error| {
            // Probes of the port close their connection without a word.
            if error.kind() != io::ErrorKind::UnexpectedEof && self.refusals.is_due() {
                warn!(%error, "refused a TLS connection");
            }
        })
    }

    async fn handshake<S>(&self, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let stream = self.acceptor.current().accept(stream).await?;
        if let Some(name) = &self.name {
            let name = ServerName::try_from(name.as_str()).map_err(io::Error::other)?;
            let shown = stream.get_ref().1.peer_certificates();
            check_name(shown.and_then(<[_]>::first), &name).map_err(io::Error::other)?;
        }
        Ok(stream)
    }
}

fn check_name(shown: Option<&CertificateDer>, name: &ServerName) -> Result<(), rustls::Error> {
    let shown = shown.ok_or(rustls::Error::NoCertificatesPresented)?;
    verify_server_name(&ParsedCertificate::try_from(shown)?, name)
}

fn acceptor(files: &NamedClientFiles) -> Result<TlsAcceptor, TlsError> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = match &files.ca {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(ca) => {
            let roots = authorities(ca)?.into();
            let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider.clone());
            verifier.build().map_err(|error| TlsError::Authority {
                path: ca.clone(),
                reason: error.to_string(),
            })?
        }
    };
    let (chain, own) = (certificates(&files.certificate)?, key(&files.key)?);
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .and_then(|builder| {
            let builder = builder.with_client_cert_verifier(verifier);
            builder.with_single_cert(chain, own)
        })
        .map_err(|source| TlsError::KeyMismatch {
            certificate: files.certificate.clone(),
            key: files.key.clone(),
            source,
        })?;
    config.alpn_protocols = vec![ALPN.to_vec()];
    // Resumption would admit a client whose certificate is no longer valid.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    Ok(TlsAcceptor::from(Arc::new(config)))
}
