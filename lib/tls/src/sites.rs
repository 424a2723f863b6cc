//! TLS for web sites: a directory of certificates, from which the client's server name selects one.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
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
use weir_system::{
    follow::{FileFollower, Wait},
    rejections::FileState,
};

use crate::{
    credentials::{ALPN, ALPN_HTTP},
    ends::{self, Ends},
    error::TlsError,
    rotation::Stamps,
    site_files::SiteFiles,
    subject::{end_s, expiry},
};

/// The pairs of certificate and key in a directory and its subdirectories.
#[derive(Debug)]
pub struct Sites {
    directory: PathBuf,
    directory_state: FileState,
    pairs: Mutex<BTreeMap<SiteFiles, Pair>>,
    by_name: RwLock<Index>,
    /// The earliest end among those, in seconds since 1970. Every report of a gate reads it.
    earliest_end: Mutex<Option<u64>>,
}

/// The pairs by the names in their certificates. The empty name has the default.
type Index = BTreeMap<String, Arc<CertifiedKey>>;

#[derive(Debug)]
struct Pair {
    file_state: FileState,
    follower: FileFollower<Stamps>,
    /// True if the last read failed in a way that a change of rights can repair.
    is_unreadable: bool,
    /// The last content in which certificate and key matched.
    usable: Option<Arc<CertifiedKey>>,
}

impl Pair {
    fn new(files: &SiteFiles) -> Self {
        Self {
            file_state: FileState::new(&files.certificate),
            follower: FileFollower::default(),
            is_unreadable: false,
            usable: None,
        }
    }

    /// Reads the files if they may have changed. Returns true for new content, and each error once.
    fn update(&mut self, files: &SiteFiles) -> Result<bool, TlsError> {
        let is_changed = self.follower.take_change(files.stamps(), Wait::Never);
        if !is_changed && !self.is_unreadable {
            return Ok(false);
        }
        let read = files.read();
        self.file_state.record(&read);
        self.is_unreadable = matches!(read, Err(TlsError::Unreadable { .. }));
        match read {
            Ok(usable) => self.usable = Some(Arc::new(usable)),
            Err(error) if is_changed => return Err(error),
            Err(_) => return Ok(false),
        }
        Ok(true)
    }
}

impl Sites {
    /// Reads the directory.
    ///
    /// # Errors
    ///
    /// If it has no usable pair, or if a `NAME.crt` in the directory itself cannot be used.
    pub fn load(directory: &Path) -> Result<Arc<Self>, TlsError> {
        let mut pairs = BTreeMap::<_, Pair>::new();
        let mut errors = Vec::new();
        for files in SiteFiles::list(directory)? {
            match pairs
                .entry(files.clone())
                .or_insert_with_key(Pair::new)
                .update(&files)
            {
                Err(error) if !files.is_secondary => return Err(error),
                result => errors.extend(result.err()),
            }
        }
        let by_name = index(&pairs);
        for error in errors {
            if by_name.is_empty() {
                return Err(error);
            }
            warn!(%error, "leaving out a certificate");
        }
        Ok(Arc::new(Self {
            directory: directory.to_owned(),
            directory_state: FileState::new(directory),
            pairs: Mutex::new(pairs),
            earliest_end: Mutex::new(earliest_end(&by_name)),
            by_name: RwLock::new(by_name),
        }))
    }

    /// Adds the certificates in use to [`certificate_ends`](crate::certificate_ends), under this use.
    pub fn announce_as(self: &Arc<Self>, name: &'static str) {
        let sites = Arc::downgrade(self);
        ends::announce(name, move || Ends {
            own: sites.upgrade().and_then(|sites| {
                *sites
                    .earliest_end
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
            }),
            authority: None,
        });
    }

    /// Reads the files that have changed. A pair that cannot be used keeps its previous content.
    pub fn refresh(&self) {
        // The listing fails while the directory is being replaced.
        let found = SiteFiles::list(&self.directory);
        self.directory_state.record(&found);
        let Ok(found) = found else {
            return;
        };
        let mut pairs = self.pairs.lock().unwrap_or_else(PoisonError::into_inner);
        let known = pairs.len();
        pairs.retain(|files, _| !files.is_removed());
        let mut is_changed = pairs.len() < known;
        for files in found {
            pairs.entry(files).or_insert_with_key(Pair::new);
        }
        for (files, pair) in pairs.iter_mut() {
            match pair.update(files) {
                Ok(true) => {
                    let file = files.certificate.display();
                    info!(%file, "new connections use the new certificate");
                    is_changed = true;
                }
                Ok(false) => {}
                Err(error) => warn!(%error, "keeping the previous certificate"),
            }
        }
        let by_name = is_changed.then(|| index(&pairs));
        if let Some(by_name) = by_name.filter(|names| !names.is_empty()) {
            *self
                .earliest_end
                .lock()
                .unwrap_or_else(PoisonError::into_inner) = earliest_end(&by_name);
            *self.by_name.write().unwrap_or_else(PoisonError::into_inner) = by_name;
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
}

impl ResolvesServerCert for Sites {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let by_name = self.by_name.read().unwrap_or_else(PoisonError::into_inner);
        let name = hello.server_name().unwrap_or_default();
        find(&by_name, name).or_else(|| by_name.get("")).cloned()
    }
}

fn earliest_end(by_name: &Index) -> Option<u64> {
    let ends = by_name
        .values()
        .filter_map(|pair| end_s(pair.cert.first()?));
    ends.min()
}

/// Returns the pair for a name, or else that for its wildcard.
fn find<'a>(by_name: &'a Index, name: &str) -> Option<&'a Arc<CertifiedKey>> {
    let wildcard = || by_name.get(&format!("*.{}", name.split_once('.')?.1));
    by_name.get(name).or_else(wildcard)
}

/// Maps each name to the first primary pair that has it. Other names get the pair that expires last, since
/// certbot leaves an old directory in place when the names of a certificate change.
fn index(pairs: &BTreeMap<SiteFiles, Pair>) -> Index {
    let usable = pairs
        .iter()
        .filter_map(|(files, pair)| Some((files, pair.usable.as_ref()?)));
    let mut usable: Vec<_> = usable.collect();
    let default = usable.iter().min_by_key(|(files, _)| !files.is_default());
    let mut by_name = Index::from_iter(default.map(|&(_, pair)| (String::new(), pair.clone())));
    usable.sort_by_cached_key(|(files, pair)| {
        files
            .is_secondary
            .then(|| Reverse(pair.cert.first().and_then(expiry)))
    });
    for (files, pair) in usable {
        let leaf = pair.cert.first().map(EndEntityCert::try_from);
        for name in leaf.iter().flatten().flat_map(|c| c.valid_dns_names()) {
            let name = name.to_ascii_lowercase();
            if !files.is_secondary || find(&by_name, &name).is_none() {
                by_name.entry(name).or_insert_with(|| pair.clone());
            }
        }
    }
    by_name
}
