//! TLS connections to servers that are verified by host name, such as ZooKeeper's.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use rustls::{
    ClientConfig, RootCertStore,
    client::WebPkiServerVerifier,
    crypto::aws_lc_rs,
    pki_types::{CertificateRevocationListDer, PrivateKeyDer, ServerName, pem::PemObject as _},
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::{
    TlsError, WatchedFiles,
    credentials::ALPN,
    pem::{certificates, key, read},
};

/// PEM files for connections to such servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedServerFiles {
    /// The trusted authorities, and their revocation lists, if any.
    pub ca: PathBuf,
    /// The certificate and key for servers that ask for one.
    pub identity: Option<(PathBuf, PathBuf)>,
}

/// Connects to such servers. Credentials follow their files, and keys are never printed.
#[derive(Clone, Debug)]
pub struct NamedServers(Arc<WatchedFiles<TlsConnector>>);

impl NamedServers {
    /// Reads the files.
    ///
    /// # Errors
    ///
    /// [`TlsError`] names the file and the error.
    pub fn load(files: NamedServerFiles) -> Result<Self, TlsError> {
        Self::with_protocol(files, None)
    }

    /// Reads the files for gRPC servers, which want HTTP/2 named in the handshake.
    ///
    /// # Errors
    ///
    /// [`TlsError`] names the file and the error.
    pub fn load_for_grpc(files: NamedServerFiles) -> Result<Self, TlsError> {
        Self::with_protocol(files, Some(ALPN))
    }

    fn with_protocol(
        files: NamedServerFiles,
        protocol: Option<&'static [u8]>,
    ) -> Result<Self, TlsError> {
        let mut all = vec![files.ca.clone()];
        if let Some((certificate, key)) = &files.identity {
            all.extend([certificate.clone(), key.clone()]);
        }
        let chain = files
            .identity
            .as_ref()
            .map(|(certificate, _)| certificate.clone());
        let authorities = Some(files.ca.clone());
        let watched = WatchedFiles::new(all, move |_| connector(&files, protocol))?;
        Ok(Self(Arc::new(
            watched.with_certificates(chain, authorities),
        )))
    }

    /// Adds the certificates to [`certificate_ends`](crate::certificate_ends), under this use.
    #[must_use]
    pub fn announced_as(self, name: &'static str) -> Self {
        let source = self.clone();
        crate::ends::announce(name, move || source.0.ends());
        self
    }

    /// Returns the files that this process cannot read any more, so that it would miss their
    /// rotation.
    #[must_use]
    pub fn unreadable(&self) -> Vec<&Path> {
        self.0.unreadable()
    }

    /// Starts TLS with the server `host` on an open connection.
    ///
    /// # Errors
    ///
    /// If the server has no certificate for that name, or refuses this host's certificate.
    pub async fn secure<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        host: &str,
        stream: S,
    ) -> io::Result<TlsStream<S>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        self.0.current().connect(name, stream).await
    }
}

/// Returns true if a certificate can contain this host name or address. The last label of a name
/// must not be a number.
#[must_use]
pub fn is_certifiable(host: &str) -> bool {
    ServerName::try_from(host).is_ok()
}

/// Reads the usable certificates of a file of authorities.
pub(crate) fn authorities(path: &Path) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    match roots.add_parsable_certificates(certificates(path)?) {
        (0, _) => Err(TlsError::Authority {
            path: path.to_owned(),
            reason: "it has no usable certificate".to_owned(),
        }),
        _ => Ok(roots),
    }
}

fn connector(files: &NamedServerFiles, protocol: Option<&[u8]>) -> Result<TlsConnector, TlsError> {
    let authority = |reason: String| TlsError::Authority {
        path: files.ca.clone(),
        reason,
    };
    let roots = authorities(&files.ca)?;
    let text = read(&files.ca)?;
    let revoked: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(&text).collect();
    let revoked = revoked.map_err(|error| authority(error.to_string()))?;
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone())
        .with_crls(revoked)
        .build()
        .map_err(|error| authority(error.to_string()))?;
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| authority(error.to_string()))?
        .with_webpki_verifier(verifier);
    let mut config = match &files.identity {
        None => builder.with_no_client_auth(),
        Some((certificate, key_file)) => {
            let own: PrivateKeyDer<'static> = key(key_file)?;
            builder
                .with_client_auth_cert(certificates(certificate)?, own)
                .map_err(|source| TlsError::KeyMismatch {
                    certificate: certificate.clone(),
                    key: key_file.clone(),
                    source,
                })?
        }
    };
    config.alpn_protocols.extend(protocol.map(<[u8]>::to_vec));
    Ok(TlsConnector::from(Arc::new(config)))
}
