//! TLS for web sites: a directory of certificates, from which the client's server name selects one.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError, RwLock},
};

use rustls::{
    ServerConfig,
    crypto::aws_lc_rs,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use tokio_rustls::TlsAcceptor;
use tracing::{info, warn};
use webpki::EndEntityCert;

use crate::{
    credentials::{ALPN, ALPN_HTTP, TlsError, certificates, key},
    rotation::{Stamp, stamps},
};

/// The file for clients that send no name or an unknown one. Without it, the first file serves them.
const DEFAULT_FILE: &str = "default.crt";

/// The pairs `NAME.crt` and `NAME.key` of a directory.
#[derive(Debug)]
pub struct Sites {
    directory: PathBuf,
    /// The pairs by the path of their certificate.
    pairs: Mutex<BTreeMap<PathBuf, Pair>>,
    /// The pairs by the names in their certificates. The empty name has the default.
    by_name: RwLock<BTreeMap<String, Arc<CertifiedKey>>>,
}

#[derive(Debug, Default)]
struct Pair {
    seen: Vec<Option<Stamp>>,
    /// The last content in which certificate and key matched.
    usable: Option<Arc<CertifiedKey>>,
}

impl Sites {
    /// Reads the directory.
    ///
    /// # Errors
    ///
    /// If it has no pair, or one that cannot be used.
    pub fn load(directory: &Path) -> Result<Arc<Self>, TlsError> {
        let sites = Self {
            directory: directory.to_owned(),
            pairs: Mutex::default(),
            by_name: RwLock::default(),
        };
        match sites.read_changes().into_iter().next() {
            Some(error) => Err(error),
            None => Ok(Arc::new(sites)),
        }
    }

    /// Reads the files that have changed. A pair that cannot be used keeps its previous content.
    pub fn refresh(&self) {
        for error in self.read_changes() {
            warn!(%error, "keeping the previous certificate");
        }
    }

    /// Returns an acceptor for HTTP/2 and HTTP/1.1 over TLS 1.2 and 1.3, which follows
    /// [`Self::refresh`].
    ///
    /// # Errors
    ///
    /// If the library of ciphers lacks these versions.
    pub fn acceptor(self: Arc<Self>) -> Result<TlsAcceptor, rustls::Error> {
        let mut config = ServerConfig::builder_with_provider(aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(self);
        config.alpn_protocols = [ALPN, ALPN_HTTP, b"http/1.0"].map(Vec::from).into();
        Ok(TlsAcceptor::from(Arc::new(config)))
    }

    /// Returns each error once, and all of them at the first call.
    fn read_changes(&self) -> Vec<TlsError> {
        let mut pairs = self.pairs.lock().unwrap_or_else(PoisonError::into_inner);
        let is_first = pairs.is_empty();
        let found = match list(&self.directory) {
            Ok(found) => found,
            Err(error) if is_first => return vec![error],
            // The directory is being replaced.
            Err(_) => return Vec::new(),
        };
        let known = pairs.len();
        pairs.retain(|path, _| path.exists() || path.with_extension("key").exists());
        let mut is_changed = pairs.len() < known;
        let mut errors = Vec::new();
        for path in found {
            let seen = stamps(&[path.clone(), path.with_extension("key")]);
            let pair = pairs.entry(path.clone()).or_default();
            if pair.seen == seen {
                continue;
            }
            pair.seen = seen;
            match read_pair(&path) {
                Ok(usable) => {
                    if !is_first {
                        info!(file = %path.display(), "new connections use the new certificate");
                    }
                    (pair.usable, is_changed) = (Some(Arc::new(usable)), true);
                }
                Err(error) => errors.push(error),
            }
        }
        let by_name = is_changed.then(|| index(&pairs));
        if let Some(by_name) = by_name.filter(|names| !names.is_empty()) {
            *self.by_name.write().unwrap_or_else(PoisonError::into_inner) = by_name;
        }
        errors
    }
}

impl ResolvesServerCert for Sites {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let by_name = self.by_name.read().unwrap_or_else(PoisonError::into_inner);
        let name = hello.server_name().unwrap_or_default();
        let wildcard = || by_name.get(&format!("*.{}", name.split_once('.')?.1));
        let found = by_name.get(name).or_else(wildcard);
        found.or_else(|| by_name.get("")).cloned()
    }
}

/// Returns the certificates that have a key beside them; at least one.
fn list(directory: &Path) -> Result<BTreeSet<PathBuf>, TlsError> {
    let entries = fs::read_dir(directory).map_err(|source| TlsError::Unreadable {
        path: directory.to_owned(),
        source,
    })?;
    let paths = entries.flatten().map(|entry| entry.path());
    let found: BTreeSet<_> = paths
        .filter(|path| path.extension().is_some_and(|ending| ending == "crt"))
        .filter(|path| path.with_extension("key").exists())
        .collect();
    if found.is_empty() {
        return Err(TlsError::Missing {
            path: directory.to_owned(),
            expected: "pair of NAME.crt and NAME.key",
        });
    }
    Ok(found)
}

fn read_pair(certificate: &Path) -> Result<CertifiedKey, TlsError> {
    let key_file = certificate.with_extension("key");
    let (chain, own) = (certificates(certificate)?, key(&key_file)?);
    CertifiedKey::from_der(chain, own, &aws_lc_rs::default_provider()).map_err(|source| {
        TlsError::KeyMismatch {
            certificate: certificate.to_owned(),
            key: key_file,
            source,
        }
    })
}

/// Maps each name to the first pair that has it.
fn index(pairs: &BTreeMap<PathBuf, Pair>) -> BTreeMap<String, Arc<CertifiedKey>> {
    let mut by_name = BTreeMap::new();
    for (path, pair) in pairs {
        let Some(usable) = &pair.usable else { continue };
        if by_name.is_empty() || path.ends_with(DEFAULT_FILE) {
            by_name.insert(String::new(), usable.clone());
        }
        let leaf = usable.cert.first().map(EndEntityCert::try_from);
        for name in leaf.iter().flatten().flat_map(|c| c.valid_dns_names()) {
            let name = name.to_ascii_lowercase();
            by_name.entry(name).or_insert_with(|| usable.clone());
        }
    }
    by_name
}
