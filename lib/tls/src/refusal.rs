//! Explanations of failed connections, with the change that helps.

use std::{collections::BTreeMap, error::Error as StdError, io, net::SocketAddr};

use rustls::{AlertDescription, CertificateError, Error, pki_types::ServerName};

/// The reason of a failed connection.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The name has no address.
    #[error("unknown host {host}: {source}; correct the name, or check this host's name servers")]
    UnknownHost {
        /// The name.
        host: String,
        /// The resolver's answer.
        source: io::Error,
    },
    /// None of its addresses accepts a connection.
    #[error("{}", of_addresses(.0))]
    Unreachable(Vec<(SocketAddr, io::Error)>),
}

impl From<DialError> for io::Error {
    fn from(error: DialError) -> Self {
        let kind = match &error {
            DialError::UnknownHost { .. } => io::ErrorKind::AddrNotAvailable,
            DialError::Unreachable(all) => {
                all.first().map_or(io::ErrorKind::Other, |(_, e)| e.kind())
            }
        };
        Self::new(kind, error)
    }
}

/// Formats the failures in the order of the addresses, since resolvers rotate theirs.
fn of_addresses(failures: &[(SocketAddr, io::Error)]) -> String {
    let each = failures
        .iter()
        .map(|(address, error)| (address, explain_io(error)));
    let each: BTreeMap<_, _> = each.collect();
    let each = each
        .iter()
        .map(|(address, reason)| format!("{address}: {reason}"));
    each.collect::<Vec<_>>().join("; ")
}

/// Explains a failed connection: the innermost cause, and the change that helps. The errors of
/// transports only say that something failed.
#[must_use]
pub fn explain(error: &(dyn StdError + 'static)) -> String {
    let (mut innermost, mut cause) = (error, Some(error));
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<Error>() {
            return explain_tls(error);
        }
        if error.is::<DialError>() {
            return error.to_string();
        }
        innermost = error;
        cause = match error.downcast_ref::<io::Error>() {
            // Its `source` leaves out the error that it holds.
            Some(error) => match error.get_ref() {
                Some(inner) => Some(inner),
                None => return explain_io(error),
            },
            None => error.source(),
        };
    }
    innermost.to_string()
}

/// Explains the system's error for a connection.
fn explain_io(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => {
            "the connection was refused: nothing listens there, or a firewall rejects it".to_owned()
        }
        io::ErrorKind::TimedOut => {
            "there is no answer: the host is down, or a firewall drops packets".to_owned()
        }
        io::ErrorKind::ConnectionReset | io::ErrorKind::UnexpectedEof => {
            "the other side closed the connection: see its log; perhaps only one side uses TLS"
                .to_owned()
        }
        _ => error.to_string(),
    }
}

/// Replaces an error about an unknown authority by its cause among holders of secrets.
pub(crate) fn name_other_secret(error: io::Error) -> io::Error {
    let reason = match tls_error(&error) {
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "the secret differs, or the other side has certificates of its own: give both the same secret"
        }
        Some(Error::AlertReceived(AlertDescription::UnknownCA)) => {
            "the secret differs, so the other side refuses this one: give both the same secret"
        }
        _ => return error,
    };
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// Returns true if a handshake has failed as it does with a peer that speaks plain text: a server responds with a
/// frame of HTTP/2, and closes the connection.
pub(crate) fn is_plain_text(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(tls_error(error), Some(Error::InvalidMessage(_)))
        || matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
}

fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

fn explain_tls(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => explain_certificate(error),
        Error::AlertReceived(alert) => explain_alert(*alert),
        Error::InvalidMessage(_) => {
            "the other side does not speak TLS there: use its TLS port, or give both sides the same secret or `tls`".to_owned()
        }
        error => error.to_string(),
    }
}

fn explain_certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer => {
            "its certificate comes from an unknown authority: add that authority to `ca_file`"
                .to_owned()
        }
        CertificateError::BadSignature => {
            "its certificate comes from another authority with the same name".to_owned()
        }
        CertificateError::NotValidForNameContext {
            expected,
            presented,
        } => {
            let expected = match expected {
                ServerName::DnsName(name) => format!("DNS name {}", name.as_ref()),
                ServerName::IpAddress(address) => {
                    format!("IP address {}", std::net::IpAddr::from(*address))
                }
                _ => "matching name".to_owned(),
            };
            if presented.is_empty() {
                format!(
                    "its certificate has no DNS name at all, and {expected} was expected; a common \
                     name does not count: make it with a subject alternative name"
                )
            } else {
                // Each has the form `DnsName("zk1.example.net")`.
                let bare = |name: &String| {
                    let inner = name
                        .split_once('(')
                        .map_or(name.as_str(), |(_, inner)| inner);
                    inner.trim_matches(['"', '(', ')']).to_owned()
                };
                let presented = presented.iter().map(bare).collect::<Vec<_>>().join(", ");
                format!("its certificate is for {presented}, and {expected} was expected")
            }
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "its certificate has expired, or this host's clock is wrong".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "its certificate is not valid yet, or this host's clock is wrong".to_owned()
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "its certificate has extended key usages without the one that is needed: have both \
             serverAuth and clientAuth, or none"
                .to_owned()
        }
        CertificateError::Other(other) => match other.0.downcast_ref::<webpki::Error>() {
            Some(error) => explain_webpki(error),
            None => error.to_string(),
        },
        error => error.to_string(),
    }
}

fn explain_webpki(error: &webpki::Error) -> String {
    let reason = match error {
        webpki::Error::CaUsedAsEndEntity => {
            "its certificate is an authority's own: have the authority sign another one, with \
             `CA:FALSE`"
        }
        webpki::Error::UnsupportedCertVersion => {
            "its certificate has version 1, which has no names: make one with a subject alternative \
             name, which has version 3"
        }
        webpki::Error::NameConstraintViolation => {
            "its authority has name constraints that exclude it; constraints on directory names and \
             on URIs exclude every certificate with such names: use an authority without them"
        }
        webpki::Error::UnsupportedCriticalExtension => {
            "its certificate, or its authority's, has a critical extension that is not supported: \
             make one without it"
        }
        error => return format!("its certificate cannot be used: {error}"),
    };
    reason.to_owned()
}

fn explain_alert(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::CertificateRequired => {
            "it requires a certificate of this host: set `certificate_file` and `key_file`"
                .to_owned()
        }
        AlertDescription::UnknownCA
        | AlertDescription::BadCertificate
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::CertificateExpired
        | AlertDescription::CertificateRevoked
        | AlertDescription::DecryptError
        | AlertDescription::AccessDenied => format!(
            "it refuses the certificate of this host ({alert:?}): check `certificate_file`, and the \
             authorities that the other side trusts"
        ),
        AlertDescription::HandshakeFailure | AlertDescription::ProtocolVersion => format!(
            "it has no TLS version or cipher in common with this host ({alert:?}), or requires a \
             certificate: use TLS 1.2 or 1.3, and perhaps set `certificate_file`"
        ),
        alert => format!("it ended the handshake with the alert {alert:?}"),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use rcgen::{
        BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
        GeneralSubtree, IsCa, Issuer, KeyPair, NameConstraints, SanType,
    };
    use weir_model::NodeId;

    use crate::{Credentials, Identity, TlsFiles};

    fn named(name: &str) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params
    }

    /// Checks a certificate of an operator's own authority as other hosts do.
    fn checked(
        authority: impl FnOnce(&mut CertificateParams),
        own: impl FnOnce(&mut CertificateParams),
    ) -> Result<(), String> {
        let mut ca = named("an authority");
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        authority(&mut ca);
        let ca_key = KeyPair::generate().expect("a key");
        let trusted = ca.self_signed(&ca_key).expect("a certificate").pem();
        let mut params = named("a host");
        let uri = Identity::uri_of(NodeId::from_u128(1));
        let uri = SanType::URI(uri.try_into().expect("ASCII"));
        params.subject_alt_names = vec![uri];
        own(&mut params);
        let key = KeyPair::generate().expect("a key");
        let signed = params.signed_by(&key, &Issuer::new(ca, ca_key));
        let directory = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: String| {
            let path = directory.path().join(name);
            fs::write(&path, text).expect("written");
            path
        };
        let files = TlsFiles {
            ca: Some(write("ca.pem", trusted)),
            certificate: write("own.pem", signed.expect("a certificate").pem()),
            key: write("own.key", key.serialize_pem()),
        };
        Credentials::load(files).expect("files of use").check_own()
    }

    #[test]
    fn unusable_certificates_have_an_explanation() {
        let both = [
            ExtendedKeyUsagePurpose::ClientAuth,
            ExtendedKeyUsagePurpose::ServerAuth,
        ];
        assert_eq!(checked(|_| (), |_| ()), Ok(()));
        assert_eq!(
            checked(|_| (), |own| own.extended_key_usages = both.to_vec()),
            Ok(())
        );
        for usage in both {
            let refused = checked(|_| (), |own| own.extended_key_usages = vec![usage]);
            let refused = refused.expect_err("hosts call and are called");
            assert!(refused.contains("serverAuth and clientAuth"), "{refused}");
        }
        let constrained = checked(
            |authority| {
                let subtree = GeneralSubtree::DirectoryName(named("a host").distinguished_name);
                authority.name_constraints = Some(NameConstraints {
                    permitted_subtrees: vec![subtree],
                    excluded_subtrees: Vec::new(),
                });
            },
            |_| (),
        );
        let constrained = constrained.expect_err("it is not supported");
        assert!(constrained.contains("name constraints"), "{constrained}");
        let is_authority = |own: &mut CertificateParams| {
            own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        };
        let refused = checked(|_| (), is_authority).expect_err("an authority is no host");
        assert!(refused.contains("`CA:FALSE`"), "{refused}");
    }
}
