//! Clients of TLS for services and issuers. They trust the system's authorities, or those of one file.

use std::{
    io,
    path::Path,
    sync::{Arc, LazyLock},
};

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{
        WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature,
    },
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject as _},
    server::ParsedCertificate,
};
use rustls_native_certs::{load_certs_from_paths, load_native_certs};
use tracing::warn;
use weir_system::regular_file;

/// Maximum size of a `ca_file`. A larger one is an error.
const MAX_FILE_BYTES: u64 = 4 << 20;

static SYSTEM: LazyLock<Arc<Trust>> = LazyLock::new(|| Arc::new(Trust::of_system()));

/// Returns the settings of a client, without ALPN. A `ca_file` replaces the system's authorities, and is
/// read in each call.
pub fn config(ca_file: Option<&Path>) -> io::Result<ClientConfig> {
    let trust = match ca_file {
        None => SYSTEM.clone(),
        Some(path) => Arc::new(Trust::of_file(path).map_err(|error| {
            io::Error::other(format!(
                "cannot use the ca_file {}: {error}",
                path.display()
            ))
        })?),
    };
    let config = ClientConfig::builder_with_provider(aws_lc_rs::default_provider().into())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(trust);
    Ok(config.with_no_client_auth())
}

/// Trusted certificates. A server presents one of them, or a chain that leads to one.
#[derive(Debug)]
struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    authorities: RootCertStore,
    /// True if the operator chose the certificates for this server, so their names and dates do not matter.
    is_pinned: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    fn new(mut certificates: Vec<CertificateDer<'static>>, is_pinned: bool) -> Self {
        certificates.sort_unstable_by(|one, other| one.as_ref().cmp(other));
        certificates.dedup();
        let mut authorities = RootCertStore::empty();
        authorities.add_parsable_certificates(certificates.iter().cloned());
        Self {
            certificates,
            authorities,
            is_pinned,
            algorithms: aws_lc_rs::default_provider().signature_verification_algorithms,
        }
    }

    /// Loads the certificates of the system, and those of `SSL_CERT_FILE` and `SSL_CERT_DIR`.
    fn of_system() -> Self {
        let mut loaded = load_native_certs();
        if let Some(error) = loaded.errors.first() {
            warn!(%error, "cannot read all trusted certificates");
        }
        // With one of the variables, that call has left out the system's directories.
        for directory in openssl_probe::candidate_cert_dirs() {
            loaded
                .certs
                .extend(load_certs_from_paths(None, Some(directory)).certs);
        }
        if loaded.certs.is_empty() {
            warn!("the system trusts no authority; install ca-certificates, or set `ca_file`");
        }
        Self::new(loaded.certs, false)
    }

    fn of_file(path: &Path) -> io::Result<Self> {
        let file = regular_file::open(path)?;
        if file.metadata()?.len() > MAX_FILE_BYTES {
            let expected = format!("expected a regular file of at most {MAX_FILE_BYTES} bytes");
            return Err(io::Error::other(expected));
        }
        let certificates: Result<_, _> = CertificateDer::pem_reader_iter(file).collect();
        let trust = Self::new(certificates.unwrap_or_default(), true);
        if trust.authorities.is_empty() {
            return Err(io::Error::other("expected certificates in PEM"));
        }
        Ok(trust)
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let is_listed = self.certificates.contains(certificate);
        if is_listed && self.is_pinned {
            return Ok(ServerCertVerified::assertion());
        }
        let parsed = ParsedCertificate::try_from(certificate)?;
        match verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.authorities,
            intermediates,
            now,
            self.algorithms.all,
        ) {
            // `openssl req -x509` marks a certificate as an authority. rustls refuses that mark on a server
            // with this error, after it has checked the dates.
            Err(Error::InvalidCertificate(CertificateError::Other(_))) if is_listed => {}
            verified => verified?,
        }
        verify_server_name(&parsed, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
