//! The pairs of certificate and key in a directory, as people, certbot and Kubernetes arrange them.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use rustls::{crypto::aws_lc_rs, sign::CertifiedKey};

use crate::{
    error::TlsError,
    pem::{certificates, key},
    rotation::{Stamps, stamps},
};

const CERTBOT_CHAIN: &str = "fullchain.pem";
const CERTBOT_KEY: &str = "privkey.pem";

/// The paths of one pair. Primary pairs sort first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SiteFiles {
    /// False for a `NAME.crt` in the directory itself. Other pairs may be backups or leftovers, so they
    /// never replace such a primary one.
    pub(crate) is_secondary: bool,
    pub(crate) certificate: PathBuf,
    key: PathBuf,
}

impl SiteFiles {
    /// Returns the pairs in a directory and in its direct subdirectories; at least one.
    pub(crate) fn list(directory: &Path) -> Result<BTreeSet<Self>, TlsError> {
        let mut found = BTreeSet::new();
        let mut unreadable = None;
        for path in entries(directory)? {
            if !is_visible_directory(&path) {
                found.extend(Self::of(path, false));
                continue;
            }
            match entries(&path) {
                Ok(below) => found.extend(below.filter_map(|path| Self::of(path, true))),
                Err(error) => unreadable = Some(error),
            }
        }
        if found.is_empty() {
            return Err(unreadable.unwrap_or_else(|| TlsError::Missing {
                path: directory.to_owned(),
                expected: "pair of NAME.crt and NAME.key, or of fullchain.pem and privkey.pem,",
            }));
        }
        Ok(found)
    }

    /// Returns the pair of a file, if that is a certificate with a key beside it.
    fn of(certificate: PathBuf, is_in_subdirectory: bool) -> Option<Self> {
        let is_from_certbot = certificate.ends_with(CERTBOT_CHAIN);
        let key = if is_from_certbot {
            Some(certificate.with_file_name(CERTBOT_KEY)).filter(|key| may_exist(key))
        } else if certificate.extension()? == "crt" {
            Some(certificate.with_extension("key")).filter(|key| key.exists())
        } else {
            None
        };
        Some(Self {
            is_secondary: is_from_certbot || is_in_subdirectory,
            key: key?,
            certificate,
        })
    }

    /// Returns true if both files are gone. One alone is missing for a moment during a renewal.
    pub(crate) fn is_removed(&self) -> bool {
        !may_exist(&self.certificate) && !may_exist(&self.key)
    }

    /// Returns true for `default.crt`, and for a pair in the subdirectory `default`.
    pub(crate) fn is_default(&self) -> bool {
        if self.is_secondary {
            let directory = self.certificate.parent();
            directory.is_some_and(|directory| directory.ends_with("default"))
        } else {
            self.certificate.ends_with("default.crt")
        }
    }

    pub(crate) fn stamps(&self) -> Stamps {
        stamps(&[self.certificate.clone(), self.key.clone()])
    }

    pub(crate) fn read(&self) -> Result<CertifiedKey, TlsError> {
        let chain = certificates(&self.certificate)?;
        let pair = CertifiedKey::from_der(chain, key(&self.key)?, &aws_lc_rs::default_provider());
        pair.map_err(|source| TlsError::KeyMismatch {
            certificate: self.certificate.clone(),
            key: self.key.clone(),
            source,
        })
    }
}

fn entries(directory: &Path) -> Result<impl Iterator<Item = PathBuf>, TlsError> {
    let entries = fs::read_dir(directory).map_err(|source| TlsError::Unreadable {
        path: directory.to_owned(),
        source,
    })?;
    Ok(entries.flatten().map(|entry| entry.path()))
}

/// Returns false for hidden directories, in which Kubernetes keeps the versions of a secret.
fn is_visible_directory(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default();
    !name.as_encoded_bytes().starts_with(b".") && path.is_dir()
}

/// Returns true also for a link into a closed directory, so that reading it reports the missing right.
fn may_exist(path: &Path) -> bool {
    let is_closed = |error: io::Error| error.kind() == io::ErrorKind::PermissionDenied;
    path.try_exists().unwrap_or_else(is_closed)
}
