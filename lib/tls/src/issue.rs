//! A development authority and its certificates.
//!
//! It is meant for trials and small fleets, since the authority's key is a file. Any other
//! authority works as well if its certificates have the same URI names.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType, string::Ia5String,
};
use rustls::{
    RootCertStore,
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, UnixTime, pem::PemObject as _},
    server::WebPkiClientVerifier,
};
use thiserror::Error;
use weir_model::NodeId;
use weir_system::unix_time;

use crate::identity::{Identity, Role};

/// Time by which certificates are backdated. Clocks of hosts differ, and certificates are often
/// used at once.
const BACKDATED: Duration = Duration::from_secs(300);
/// Subject of every development authority. They differ by their keys.
const AUTHORITY: &str = "Weir development authority";

/// The holder of a new certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A daemon.
    Node(NodeId),
    /// The gate of a host.
    Gate(NodeId),
    /// An operator with a role.
    Operator(Role),
}

/// The reason why a certificate was not issued.
#[derive(Debug, Error)]
pub enum IssueError {
    /// The given authority is invalid.
    #[error("the authority cannot be used: {0}")]
    Authority(String),
    /// Certificate and key belong to different authorities.
    #[error("other hosts would reject it: {0}; do the authority's key and certificate match?")]
    Untrusted(String),
    /// Creating it failed.
    #[error("cannot create a certificate: {0}")]
    Making(#[from] rcgen::Error),
}

/// An authority.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
}

/// An issued certificate, as PEM.
pub struct Issued {
    /// The certificate.
    pub certificate: String,
    /// Its key.
    pub key: String,
}

impl Authority {
    /// Creates an authority that is valid for `valid`.
    ///
    /// # Errors
    ///
    /// [`IssueError::Making`].
    pub fn create(valid: Duration) -> Result<Self, IssueError> {
        let key = KeyPair::generate()?;
        let mut params = params_of_authority(AUTHORITY);
        set_validity(&mut params, valid);
        let certificate = params.self_signed(&key)?.pem();
        let issuer = Issuer::new(params, key);
        Ok(Self {
            issuer,
            certificate,
        })
    }

    /// Reads an authority from the content of its files.
    ///
    /// # Errors
    ///
    /// [`IssueError::Authority`] if one of them is invalid.
    pub fn from_pem(certificate: &str, key: &str) -> Result<Self, IssueError> {
        let none = |error: &dyn std::fmt::Display| IssueError::Authority(error.to_string());
        CertificateDer::from_pem_slice(certificate.as_bytes()).map_err(|error| none(&error))?;
        let key = KeyPair::from_pem(key).map_err(|error| none(&error))?;
        Ok(Self {
            issuer: Issuer::new(params_of_authority(AUTHORITY), key),
            certificate: certificate.to_owned(),
        })
    }

    /// Returns its certificate as PEM.
    #[must_use]
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Returns its key as PEM.
    #[must_use]
    pub fn key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Issues a certificate that is valid for `valid`. `name` is for display.
    ///
    /// # Errors
    ///
    /// [`IssueError`].
    pub fn issue(
        &self,
        subject: Subject,
        name: &str,
        valid: Duration,
    ) -> Result<Issued, IssueError> {
        let key = KeyPair::generate()?;
        let mut params = params_of_holder(subject, name)?;
        set_validity(&mut params, valid);
        let certificate = params.signed_by(&key, &self.issuer)?;
        self.verify_issued(certificate.der())?;
        Ok(Issued {
            certificate: certificate.pem(),
            key: key.serialize_pem(),
        })
    }

    /// Verifies a certificate as other hosts do.
    fn verify_issued(&self, certificate: &CertificateDer<'_>) -> Result<(), IssueError> {
        let refused = |error: &dyn std::fmt::Display| IssueError::Untrusted(error.to_string());
        let mut roots = RootCertStore::empty();
        let own = CertificateDer::from_pem_slice(self.certificate.as_bytes());
        let own = own.map_err(|error| refused(&error))?;
        roots.add(own).map_err(|error| refused(&error))?;
        let provider = Arc::new(aws_lc_rs::default_provider());
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
            .build()
            .map_err(|error| refused(&error))?;
        let verified = verifier.verify_client_cert(certificate, &[], UnixTime::now());
        verified.map(drop).map_err(|error| refused(&error))
    }
}

pub(crate) fn params_of_holder(
    subject: Subject,
    name: &str,
) -> Result<CertificateParams, IssueError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = named(name);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    if !matches!(subject, Subject::Operator(_)) {
        let usages = &mut params.extended_key_usages;
        usages.push(ExtendedKeyUsagePurpose::ServerAuth);
    }
    let uri = match subject {
        Subject::Node(node) => Identity::uri_of(node),
        Subject::Gate(host) => Identity::uri_of_gate(host),
        Subject::Operator(role) => role.uri().to_owned(),
    };
    params.subject_alt_names = vec![SanType::URI(Ia5String::try_from(uri)?)];
    Ok(params)
}

pub(crate) fn params_of_authority(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.distinguished_name = named(name);
    params
}

fn named(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

fn set_validity(params: &mut CertificateParams, valid: Duration) {
    let now = SystemTime::UNIX_EPOCH + unix_time();
    params.not_before = (now - BACKDATED).into();
    params.not_after = (now + valid).into();
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    #[test]
    fn an_authority_is_restored_from_its_files() {
        let made = Authority::create(DAY).expect("an authority");
        let read = Authority::from_pem(made.certificate(), &made.key()).expect("the same");
        let operator = Subject::Operator(Role::Operate);
        let issued = read.issue(operator, "ada", DAY / 2).expect("a certificate");
        let der = CertificateDer::from_pem_slice(issued.certificate.as_bytes()).expect("PEM");
        let identity = Identity::of(&der).expect("names");
        assert_eq!(identity.role, Some(Role::Operate));
    }

    #[test]
    fn a_certificate_that_hosts_would_reject_is_not_issued() {
        let [one, other] = [(); 2].map(|()| Authority::create(DAY).expect("an authority"));
        let operator = Subject::Operator(Role::Read);
        let mixed = Authority::from_pem(one.certificate(), &other.key()).expect("it reads");
        let refused = mixed.issue(operator, "ada", DAY / 2).err();
        assert!(
            matches!(refused, Some(IssueError::Untrusted(_))),
            "{refused:?}"
        );
        assert!(Authority::from_pem("nothing", &one.key()).is_err());
        assert!(Authority::from_pem(one.certificate(), "nothing").is_err());
    }
}
