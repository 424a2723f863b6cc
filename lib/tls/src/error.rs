//! The errors of files with certificates, keys and secrets.

use std::{
    io,
    path::{Path, PathBuf},
};

use thiserror::Error;

use crate::identity::{Identity, IdentityError};

/// Minimum length of a line in a fleet's secret file.
pub(crate) const MIN_SECRET_CHARACTERS: usize = 32;

/// The reason why a file cannot be used.
#[derive(Debug, Error)]
pub enum TlsError {
    /// The file cannot be read.
    #[error("{path}: {source}")]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The error of another reader, which names the file.
    #[error(transparent)]
    Reader(io::Error),
    /// The file lacks the expected content.
    #[error("{path} has no {expected} as PEM")]
    Missing {
        /// The file.
        path: PathBuf,
        /// The missing content.
        expected: &'static str,
    },
    /// The certificate names no identity of Weir.
    #[error("{path} cannot be used: {source}")]
    Identity {
        /// The file.
        path: PathBuf,
        /// The error in the certificate.
        source: IdentityError,
    },
    /// Certificate and key do not match.
    #[error("{certificate} and {key} cannot be used: {source}")]
    KeyMismatch {
        /// The certificate's file.
        certificate: PathBuf,
        /// The key's file.
        key: PathBuf,
        /// The error of the TLS library.
        source: rustls::Error,
    },
    /// The new certificate of a rotation names another identity.
    #[error("{path} is a certificate for {found:?}, expected one for {expected:?}")]
    ChangedIdentity {
        /// The file.
        path: PathBuf,
        /// The identity in the new certificate.
        found: Identity,
        /// The identity in the previous certificate.
        expected: Identity,
    },
    /// A secret is missing, or too short to be safe.
    #[error("{path}: the secret in its first line has {found} bytes, expected at least {least}")]
    ShortSecret {
        /// The file.
        path: PathBuf,
        /// The length of its first line.
        found: usize,
        /// The minimum length.
        least: usize,
    },
    /// The file of a secret has another encoding, or random bytes.
    #[error("{0}: the secret in its first line is not text in UTF-8")]
    SecretEncoding(PathBuf),
    /// The file is no secret of a fleet.
    #[error(
        "{path} is no secret of a fleet: {source}; copy the fleet's file, or make the first one with `weir secret new`"
    )]
    FleetSecret {
        /// The file.
        path: PathBuf,
        /// The error in its content.
        source: SecretError,
    },
    /// A certificate in memory could not be made or used.
    #[error("the certificate that is derived from the secret cannot be used: {0}")]
    Derived(String),
    /// The file is not a valid authority.
    #[error("{path} is not a certificate authority: {reason}")]
    Authority {
        /// The file.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
}

/// The reason why a text is no secret file.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SecretError {
    /// It has only white space.
    #[error("it is empty")]
    Empty,
    /// A line could be guessed.
    #[error(
        "line {line} has {found} characters, expected at least {}",
        MIN_SECRET_CHARACTERS
    )]
    Short {
        /// The number of the line.
        line: usize,
        /// Its length.
        found: usize,
    },
    /// A line looks like a comment, which would become a secret that others can guess.
    #[error("line {0} begins with `#`, but the file cannot have comments")]
    Comment(usize),
    /// It has further lines.
    #[error("it has {0} lines, expected one, or two during a change of the secret")]
    TooManyLines(usize),
    /// It has another encoding, or random bytes.
    #[error("it is not text in UTF-8")]
    Encoding,
}

impl TlsError {
    /// Returns the file to correct, if it is known.
    pub(crate) fn file(&self) -> Option<&Path> {
        match self {
            Self::Unreadable { path, .. }
            | Self::Missing { path, .. }
            | Self::Identity { path, .. }
            | Self::KeyMismatch {
                certificate: path, ..
            }
            | Self::ChangedIdentity { path, .. }
            | Self::ShortSecret { path, .. }
            | Self::SecretEncoding(path)
            | Self::FleetSecret { path, .. }
            | Self::Authority { path, .. } => Some(path),
            Self::Reader(_) | Self::Derived(_) => None,
        }
    }
}
