//! Certificates with host names.

use std::{fs, path::PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, PKCS_ECDSA_P256_SHA256,
};
use tempfile::TempDir;

/// An authority, with a directory for its files.
pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    directory: TempDir,
}

impl Authority {
    pub(crate) fn new() -> Self {
        let key = new_key();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
            .distinguished_name
            .push(DnType::CommonName, "authority");
        let certificate = params.self_signed(&key).unwrap().pem();
        let authority = Self {
            issuer: Issuer::new(params, key),
            directory: tempfile::tempdir().unwrap(),
        };
        fs::write(authority.path(), certificate).unwrap();
        authority
    }

    /// Returns the file with its own certificate.
    pub(crate) fn path(&self) -> PathBuf {
        self.directory.path().join("ca.pem")
    }

    /// Returns the files with a new certificate for a host name, and with its key.
    pub(crate) fn issue(&self, name: &str) -> (PathBuf, PathBuf) {
        self.issue_until(name, 4096)
    }

    /// Like [`Self::issue`], for a certificate that expires at the start of a year.
    pub(crate) fn issue_until(&self, name: &str, year: i32) -> (PathBuf, PathBuf) {
        let key = new_key();
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let write = |extension, text: String| {
            let path = self.directory.path().join(format!("{name}.{extension}"));
            fs::write(&path, text).unwrap();
            path
        };
        (
            write("pem", certificate.pem()),
            write("key", key.serialize_pem()),
        )
    }
}

/// Returns a key on a curve that Envoy accepts by default.
fn new_key() -> KeyPair {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap()
}
