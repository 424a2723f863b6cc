//! The certificate and key of this process: from files that may be rotated, or derived from a secret.

use std::{
    fmt, fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    client::{Resumption, verify_server_cert_signed_by_trust_anchor},
    crypto::{CryptoProvider, aws_lc_rs},
    pki_types::{CertificateDer, PrivateKeyDer, UnixTime},
    server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier},
    version::TLS13,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tracing::warn;

use crate::{
    DerivedCertificate, FleetSecret, WatchedFiles,
    error::TlsError,
    explain,
    identity::{Expected, Identity},
    issue::Subject,
    pem::{certificates, key},
    refusal::name_other_secret,
    verify::NodeVerifier,
};

/// Protocol of connections between daemons.
pub(crate) const ALPN: &[u8] = b"h2";
/// The name of HTTP/2 on a link between regions. A server that lacks it chooses [`ALPN`].
pub(crate) const ALPN_REGION: &[u8] = b"weir-region";
/// Additional protocol for clients without a certificate: browsers and scrapers of metrics.
pub(crate) const ALPN_HTTP: &[u8] = b"http/1.1";
/// Mode bits that let every user read or write a file.
const WORLD_ACCESS: u32 = 0o006;

/// PEM files with the trusted authority and this process's own certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// Certificates of the fleet's authority; two of them during a change of the authority. `None`
    /// accepts clients without a certificate, and allows no outgoing connections.
    pub ca: Option<PathBuf>,
    /// This process's certificate, followed by intermediate ones.
    pub certificate: PathBuf,
    /// Its key.
    pub key: PathBuf,
}

/// The trusted authority and this process's own certificate. Clones share reloaded files. Keys are
/// never printed.
#[derive(Clone)]
pub struct Credentials(Source);

#[derive(Clone)]
enum Source {
    Files(Arc<Shared>),
    Secret(Arc<Loaded>),
}

struct Shared {
    files: TlsFiles,
    /// True if certificates must name an identity of Weir.
    has_identities: bool,
    loaded: WatchedFiles<Loaded>,
}

/// The content of all files at one time.
pub(crate) struct Loaded {
    provider: Arc<CryptoProvider>,
    roots: Arc<RootCertStore>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    identity: Identity,
    server: Arc<ServerConfig>,
}

impl Credentials {
    /// Reads the files.
    ///
    /// # Errors
    ///
    /// [`TlsError`] names the file and the error.
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        let has_identities = files.ca.is_some();
        Self::watch(files, has_identities)
    }

    /// Reads the files of servers outside a fleet. Any certificate of the authority is accepted, also
    /// one that names no identity of Weir.
    ///
    /// # Errors
    ///
    /// [`TlsError`] names the file and the error.
    pub fn load_unnamed(files: TlsFiles) -> Result<Self, TlsError> {
        Self::watch(files, false)
    }

    /// Issues a certificate in memory. `name` is for display.
    ///
    /// # Errors
    ///
    /// If the system has no random numbers.
    pub fn derive(secret: &FleetSecret, subject: Subject, name: &str) -> Result<Self, TlsError> {
        let issued = secret.issue(subject, name);
        Self::of_derived(issued.map_err(|error| TlsError::Derived(error.to_string()))?)
    }

    /// Uses a certificate that a holder of the secret has issued.
    ///
    /// # Errors
    ///
    /// If one of its parts is malformed.
    pub fn of_derived(issued: DerivedCertificate) -> Result<Self, TlsError> {
        let loaded = Loaded::of_derived(issued);
        let loaded = loaded.map_err(|error| TlsError::Derived(error.to_string()))?;
        Ok(Self(Source::Secret(Arc::new(loaded))))
    }

    fn watch(files: TlsFiles, has_identities: bool) -> Result<Self, TlsError> {
        let all = [
            files.ca.as_ref(),
            Some(&files.certificate),
            Some(&files.key),
        ];
        let all = all.into_iter().flatten().cloned().collect();
        let read = files.clone();
        let loaded = WatchedFiles::new(all, move |before: Option<&Loaded>| {
            let loaded = Loaded::read(&read, has_identities)?;
            match before.filter(|before| before.identity != loaded.identity) {
                Some(before) => Err(TlsError::ChangedIdentity {
                    path: read.certificate.clone(),
                    found: loaded.identity,
                    expected: before.identity,
                }),
                None => Ok(loaded),
            }
        })?;
        if let Ok(found) = fs::metadata(&files.key)
            && found.mode() & WORLD_ACCESS != 0
        {
            warn!(key = %files.key.display(), "every user can read this key; run `chmod o= FILE`");
        }
        let shared = Arc::new(Shared {
            loaded: loaded.with_certificates(Some(files.certificate.clone()), files.ca.clone()),
            files,
            has_identities,
        });
        Ok(Self(Source::Files(shared)))
    }

    /// Adds the certificates to [`certificate_ends`](crate::certificate_ends), under this use. Derived ones never end.
    #[must_use]
    pub fn announced_as(self, name: &'static str) -> Self {
        if let Source::Files(shared) = self.0.clone() {
            crate::ends::announce(name, move || shared.loaded.ends());
        }
        self
    }

    /// Returns the identity in this process's certificate.
    #[must_use]
    pub fn identity(&self) -> Identity {
        self.current().identity
    }

    /// Returns the files that this process cannot read any more, so that it would miss their
    /// rotation.
    #[must_use]
    pub fn unreadable(&self) -> Vec<&Path> {
        match &self.0 {
            Source::Files(shared) => shared.loaded.unreadable(),
            Source::Secret(_) => Vec::new(),
        }
    }

    /// Checks that other hosts accept this certificate, on outgoing and incoming connections.
    ///
    /// # Errors
    ///
    /// The reason why they would not, and the change that helps.
    pub fn check_own(&self) -> Result<(), String> {
        self.check_own_at(UnixTime::now())
    }

    pub(crate) fn check_own_at(&self, now: UnixTime) -> Result<(), String> {
        let loaded = self.current();
        let Some((own, between)) = loaded.chain.split_first() else {
            return Ok(());
        };
        let refused = |error: rustls::Error| explain(&error);
        let clients = WebPkiClientVerifier::builder_with_provider(
            loaded.roots.clone(),
            loaded.provider.clone(),
        );
        let clients = clients.build().map_err(|error| error.to_string())?;
        clients
            .verify_client_cert(own, between, now)
            .map_err(refused)?;
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(own).map_err(refused)?,
            &loaded.roots,
            between,
            now,
            loaded.provider.signature_verification_algorithms.all,
        )
        .map_err(refused)
    }

    /// Returns true if peers must have a certificate that names an identity of Weir.
    pub(crate) fn has_identities(&self) -> bool {
        match &self.0 {
            Source::Files(shared) => shared.has_identities,
            Source::Secret(_) => true,
        }
    }

    /// Returns the error of a handshake, in terms of the secret if this certificate is derived from one.
    pub(crate) fn explained(&self, error: io::Error) -> io::Error {
        match &self.0 {
            Source::Files(_) => error,
            Source::Secret(_) => name_other_secret(error),
        }
    }

    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(self.current().server.clone())
    }

    pub(crate) fn connector(&self, expected: Expected) -> Result<TlsConnector, rustls::Error> {
        self.current().connector(expected)
    }

    /// Returns the content of the files.
    pub(crate) fn current(&self) -> Arc<Loaded> {
        match &self.0 {
            Source::Files(shared) => shared.loaded.current(),
            Source::Secret(loaded) => loaded.clone(),
        }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Credentials");
        if let Source::Files(shared) = &self.0 {
            fields.field("files", &shared.files);
        }
        fields.finish_non_exhaustive()
    }
}

impl Loaded {
    fn read(files: &TlsFiles, has_identities: bool) -> Result<Self, TlsError> {
        let mut roots = RootCertStore::empty();
        let authority = |reason: String| TlsError::Authority {
            path: files.ca.clone().unwrap_or_default(),
            reason,
        };
        if let Some(ca) = &files.ca {
            for certificate in certificates(ca)? {
                let added = roots.add(certificate);
                added.map_err(|error| authority(error.to_string()))?;
            }
        }
        let chain = certificates(&files.certificate)?;
        let first = chain.first().ok_or_else(|| TlsError::Missing {
            path: files.certificate.clone(),
            expected: "certificate",
        })?;
        let identity = if has_identities {
            Identity::of(first).map_err(|source| TlsError::Identity {
                path: files.certificate.clone(),
                source,
            })?
        } else {
            Identity::default()
        };
        let key = key(&files.key)?;
        let mismatch = |source: rustls::Error| TlsError::KeyMismatch {
            certificate: files.certificate.clone(),
            key: files.key.clone(),
            source,
        };
        Self::new(roots, chain, key, identity).map_err(mismatch)
    }

    fn of_derived(issued: DerivedCertificate) -> Result<Self, Box<dyn std::error::Error>> {
        let mut roots = RootCertStore::empty();
        for authority in issued.authorities {
            roots.add(authority.into())?;
        }
        if roots.is_empty() {
            return Err("it has no authority".into());
        }
        let chain: Vec<CertificateDer<'_>> = issued.chain.into_iter().map(Into::into).collect();
        let identity = Identity::of(chain.first().ok_or("it is empty")?)?;
        Ok(Self::new(roots, chain, issued.key.try_into()?, identity)?)
    }

    /// Without `roots`, clients need no certificate.
    fn new(
        roots: RootCertStore,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
        identity: Identity,
    ) -> Result<Self, rustls::Error> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let roots = Arc::new(roots);
        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])?;
        let (builder, alpn) = if roots.is_empty() {
            (builder.with_no_client_auth(), vec![ALPN_HTTP])
        } else {
            let trusted = roots.clone();
            let clients = WebPkiClientVerifier::builder_with_provider(trusted, provider.clone())
                .build()
                .map_err(|error| rustls::Error::General(error.to_string()))?;
            (
                builder.with_client_cert_verifier(clients),
                vec![ALPN_REGION, ALPN],
            )
        };
        let mut server = builder.with_single_cert(chain.clone(), key.clone_key())?;
        server.alpn_protocols = alpn.into_iter().map(Vec::from).collect();
        // Resumption would admit a client whose certificate is no longer valid.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Ok(Self {
            provider,
            roots,
            chain,
            key,
            identity,
            server: Arc::new(server),
        })
    }

    fn connector(&self, expected: Expected) -> Result<TlsConnector, rustls::Error> {
        let verifier = NodeVerifier {
            roots: self.roots.clone(),
            expected,
            algorithms: self.provider.signature_verification_algorithms,
        };
        let mut client = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_auth_cert(self.chain.clone(), self.key.clone_key())?;
        if expected == Expected::OtherRegion {
            client.alpn_protocols.push(ALPN_REGION.to_vec());
        }
        client.alpn_protocols.push(ALPN.to_vec());
        client.resumption = Resumption::disabled();
        client.enable_sni = false;
        Ok(TlsConnector::from(Arc::new(client)))
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use weir_model::NodeId;

    use super::*;
    use crate::{
        FILE_CHECK_INTERVAL,
        issue::{Authority, Subject},
    };

    const DAY: Duration = Duration::from_secs(86_400);

    struct Directory(tempfile::TempDir);

    impl Directory {
        fn new() -> Self {
            Self(tempfile::tempdir().expect("a directory"))
        }

        fn files(&self) -> TlsFiles {
            let path = |name| self.0.path().join(name);
            TlsFiles {
                ca: Some(path("ca.pem")),
                certificate: path("node.pem"),
                key: path("node.key"),
            }
        }

        fn issue(&self, authority: &Authority, node: u128) {
            let subject = Subject::Node(NodeId::from_u128(node));
            let issued = authority
                .issue(subject, "node", DAY)
                .expect("a certificate");
            let files = self.files();
            let ca = files.ca.expect("there is one");
            fs::write(ca, authority.certificate()).expect("written");
            fs::write(files.certificate, issued.certificate).expect("written");
            fs::write(files.key, issued.key).expect("written");
        }
    }

    fn later(credentials: &Credentials, times: u32) -> Arc<Loaded> {
        let Source::Files(shared) = &credentials.0 else {
            panic!("they have no files");
        };
        shared
            .loaded
            .current_at(Instant::now() + FILE_CHECK_INTERVAL * times)
    }

    #[test]
    fn valid_rotated_files_are_used_and_broken_ones_ignored() {
        let directory = Directory::new();
        let authority = Authority::create(DAY).expect("an authority");
        directory.issue(&authority, 1);
        let credentials = Credentials::load(directory.files()).expect("files of use");
        let first = later(&credentials, 1);
        directory.issue(&authority, 1);
        let early = credentials.current();
        assert!(
            Arc::ptr_eq(&early, &first),
            "files are not checked again too early"
        );
        let second = later(&credentials, 3);
        assert_ne!(second.chain, first.chain);
        // Half a rotation: the key does not match the certificate.
        let kept = fs::read(directory.files().key).expect("the key");
        directory.issue(&authority, 1);
        fs::write(directory.files().key, &kept).expect("written");
        assert!(Arc::ptr_eq(&later(&credentials, 5), &second));
        // The certificate of another node.
        directory.issue(&authority, 2);
        assert!(Arc::ptr_eq(&later(&credentials, 7), &second));
        fs::remove_file(directory.files().certificate).expect("removed");
        assert!(Arc::ptr_eq(&later(&credentials, 9), &second));
        directory.issue(&authority, 1);
        assert!(!Arc::ptr_eq(&later(&credentials, 11), &second));
    }

    #[test]
    fn errors_name_the_unusable_file() {
        let directory = Directory::new();
        let authority = Authority::create(DAY).expect("an authority");
        directory.issue(&authority, 1);
        let load = || {
            let refused = Credentials::load(directory.files()).err();
            refused.expect("refused").to_string()
        };
        let files = directory.files();
        fs::write(&files.key, "no key").expect("written");
        assert!(load().contains("node.key has no private key"), "{}", load());
        fs::write(&files.certificate, authority.certificate()).expect("written");
        assert!(load().contains("no URI name"), "{}", load());
        fs::remove_file(files.ca.as_ref().expect("there is one")).expect("removed");
        assert!(load().contains("ca.pem"), "{}", load());
    }

    #[test]
    fn the_key_is_not_printed() {
        let directory = Directory::new();
        directory.issue(&Authority::create(DAY).expect("an authority"), 1);
        let credentials = Credentials::load(directory.files()).expect("files of use");
        let key = fs::read_to_string(directory.files().key).expect("the key");
        let canary = key.lines().nth(1).expect("its middle");
        let printed = format!("{credentials:?}");
        assert!(printed.contains("node.key") && !printed.contains(canary));
    }
}
