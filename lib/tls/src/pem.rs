//! Reads keys and certificates from files.

use std::path::Path;

use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};

use crate::error::TlsError;

/// Maximum size of a file with certificates, a key or a secret. A larger one is refused.
const MAX_FILE_BYTES: u64 = 4 << 20;

pub(crate) fn key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_slice(&read(path)?).map_err(|_| TlsError::Missing {
        path: path.to_owned(),
        expected: "private key",
    })
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    weir_system::bounded::read(path, MAX_FILE_BYTES).map_err(|source| TlsError::Unreadable {
        path: path.to_owned(),
        source,
    })
}

pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let text = read(path)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        _ => Err(TlsError::Missing {
            path: path.to_owned(),
            expected: "certificate",
        }),
    }
}
