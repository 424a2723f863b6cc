//! The token that callers must send.

use std::path::Path;

use weir_proxy::secrets::file::{self, SecretError};

/// The hash of the token. It has neither `Debug` nor `Display`.
#[derive(Clone)]
pub(crate) struct Token(blake3::Hash);

impl Token {
    /// Reads a file with one line, by the rules for the secrets of routes.
    pub(crate) fn read(path: &Path) -> Result<Self, SecretError> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let text = file::read(path.parent().or(Some(path)), &name)?;
        Ok(Self(blake3::hash(text.expose().as_bytes())))
    }

    pub(super) const fn hash(&self) -> [u8; 32] {
        *self.0.as_bytes()
    }

    /// Returns true if `offered` is the token. Hashes are compared in constant time.
    pub(crate) fn accepts(&self, offered: &[u8]) -> bool {
        blake3::hash(offered) == self.0
    }
}
