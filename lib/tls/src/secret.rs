//! Passwords and tokens.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::{TlsError, WatchedFiles, pem::read};

/// Written by some editors at the beginning of a file. No client sends it.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The first line of a file. It follows the file, and is never printed.
#[derive(Clone, Debug)]
pub struct SecretFile(Arc<WatchedFiles<String>>);

impl SecretFile {
    /// Reads a secret of at least `least` bytes.
    ///
    /// # Errors
    ///
    /// If the file cannot be read, or its first line is shorter.
    pub fn load(path: PathBuf, least: usize) -> Result<Self, TlsError> {
        let file = path.clone();
        let watched = WatchedFiles::new(vec![path], move |_| {
            let text = read(&file)?;
            let line = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            let line = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line);
            match std::str::from_utf8(line) {
                Ok(line) if line.len() >= least => Ok(line.to_owned()),
                Ok(line) => Err(TlsError::ShortSecret {
                    path: file.clone(),
                    found: line.len(),
                    least,
                }),
                Err(_) => Err(TlsError::SecretEncoding(file.clone())),
            }
        })?;
        Ok(Self(Arc::new(watched)))
    }

    /// Returns the file if this process cannot read it any more, so that it would miss its
    /// rotation.
    #[must_use]
    pub fn unreadable(&self) -> Vec<&Path> {
        self.0.unreadable()
    }

    /// Returns the latest secret.
    #[must_use]
    pub fn current(&self) -> Arc<String> {
        self.0.current()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_secret_is_the_first_line_however_the_editor_wrote_it() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("secret");
        for text in [
            "a secret",
            "a secret\n",
            "a secret\r\nmore",
            "\u{feff}a secret\r\n",
        ] {
            fs::write(&file, text).unwrap();
            let secret = SecretFile::load(file.clone(), 8).unwrap();
            assert_eq!(*secret.current(), "a secret", "{text:?}");
        }
        assert!(SecretFile::load(file.clone(), 9).is_err());
        fs::write(&file, b"\xff\xfea\0b\0c\0d\0").unwrap();
        let error = SecretFile::load(file, 8).unwrap_err().to_string();
        assert!(error.contains("UTF-8"), "{error}");
    }
}
