//! The file of one secret. No error contains any part of its content.

use std::{
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use thiserror::Error;
use weir_language::decoded;
use weir_system::regular_file;

/// Maximum size of a file. A larger one is not used; few servers would accept it in a header.
const MAX_BYTES: usize = 8 << 10;

/// The value of a secret: one line of printable ASCII. It has neither `Debug` nor `Display`.
#[derive(PartialEq, Eq)]
pub struct SecretText(String);

impl SecretText {
    /// Returns the value, which must not reach a log.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

/// The reason why the gate lacks a secret.
#[derive(Debug, Error)]
pub enum SecretError {
    /// The gate file names no directory for this secret.
    #[error(
        "the gate has no directory for the secret \"{0}\"; write `secrets = \"/etc/weir/secrets\"` \
             at the top of the gate file, which `--config` names"
    )]
    NoDirectory(String),
    /// The file cannot be read.
    #[error("cannot read the secret {0}: {1}; expected a file that the gate's user can read")]
    Unreadable(PathBuf, io::Error),
    /// The file's content has this flaw.
    #[error("the secret {0} {1}; expected one line of ASCII, with at most {MAX_BYTES} bytes")]
    Unusable(PathBuf, &'static str),
}

/// Reads a secret. Links are followed, since only the host's owner makes them, and Kubernetes relies on them.
pub fn read(directory: Option<&Path>, name: &str) -> Result<SecretText, SecretError> {
    let directory = directory.ok_or_else(|| SecretError::NoDirectory(name.to_owned()))?;
    let path = directory.join(name);
    match read_start(&path) {
        Ok(bytes) => parse(bytes).map_err(|flaw| SecretError::Unusable(path, flaw)),
        Err(error) => Err(SecretError::Unreadable(path, error)),
    }
}

fn read_start(path: &Path) -> io::Result<Vec<u8>> {
    let file = regular_file::open(path)?;
    let mut bytes = Vec::new();
    file.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Removes what editors and shells add: a byte order mark, and surrounding blanks and line ends.
fn parse(bytes: Vec<u8>) -> Result<SecretText, &'static str> {
    if bytes.len() > MAX_BYTES {
        return Err("is too long");
    }
    match decoded(bytes).map_err(|_| "is not a text")?.trim() {
        "" => Err("is empty"),
        text if text.contains('\n') => Err("has several lines"),
        text if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) => {
            Ok(SecretText(text.to_owned()))
        }
        _ => Err("has a character that is not allowed in a header"),
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;
    use nix::{sys::stat::Mode, unistd::mkfifo};

    use super::*;

    #[test]
    fn files_are_read_as_people_save_them() {
        for (bytes, expected) in [
            (&b"k 1"[..], Ok("k 1")),
            (b"$$#\"{plan}\n", Ok("$$#\"{plan}")),
            (b"\xef\xbb\xbf k1 \r\n\r\n", Ok("k1")),
            (b"\xff\xfek\x001\0\r\0\n\0", Ok("k1")),
            (b"\n", Err("is empty")),
            (b"k1\r\nx-admin: 1", Err("has several lines")),
            (b"k\x80", Err("is not a text")),
            (&[b'k'; MAX_BYTES + 1], Err("is too long")),
        ] {
            assert_eq!(
                parse(bytes.to_vec()).map(|text| text.0),
                expected.map(String::from)
            );
        }
    }

    #[test]
    fn every_accepted_file_is_a_valid_header() {
        for seed in 0..5_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let bytes =
                (0..seed % 7).filter_map(|_| random.choice(*b"aaa \"\r\n\0\x7f\xc2\xa0\xff\xfe"));
            if let Ok(SecretText(text)) = parse(bytes.collect()) {
                assert!(
                    text.is_ascii() && HeaderValue::try_from(text).is_ok(),
                    "seed {seed}"
                );
            }
        }
    }

    #[test]
    fn a_named_pipe_does_not_block() {
        let directory = tempfile::tempdir().unwrap();
        mkfifo(&directory.path().join("pipe"), Mode::S_IRWXU).unwrap();
        assert!(matches!(
            read(Some(directory.path()), "pipe"),
            Err(SecretError::Unreadable(..))
        ));
    }
}
