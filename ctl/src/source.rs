//! A file on the command line, or standard input.

use std::{
    convert::Infallible,
    fmt, fs,
    io::{self, Read as _},
    path::PathBuf,
    str::FromStr,
};

use thiserror::Error;

/// Maximum size of a fleet's limits file: the content of a znode, less room for headers.
pub(crate) const MAX_FLEET_BYTES: u64 = 1_000_000;
/// Maximum size of any limits file: 65,536 limits need 12 MB.
pub(crate) const MAX_BYTES: u64 = 64_000_000;

/// The origin of a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// A file.
    File(PathBuf),
    /// Standard input, `-`.
    StandardInput,
}

/// The reason why a source cannot be read.
#[derive(Debug, Error)]
pub(crate) enum SourceError {
    #[error("{name}: {error}")]
    Unreadable { name: String, error: io::Error },
    #[error("{name}:{}: {error}", error.line)]
    NoText {
        name: String,
        error: weir_language::NoText,
    },
    #[error("{name}: larger than {most} bytes{}", reason(.most))]
    TooLarge { name: String, most: u64 },
}

const fn reason(most: &u64) -> &'static str {
    if *most == MAX_FLEET_BYTES {
        ", more than ZooKeeper can hold"
    } else {
        ""
    }
}

impl Source {
    /// Returns a reader of its bytes.
    pub(crate) fn open(&self) -> io::Result<Box<dyn io::Read>> {
        Ok(match self {
            Self::File(path) => Box::new(fs::File::open(path)?),
            Self::StandardInput => Box::new(io::stdin().lock()),
        })
    }

    /// Reads the whole text. Fails if it is larger than `most` bytes.
    pub(crate) fn read(&self, most: u64) -> Result<String, SourceError> {
        let name = self.to_string();
        weir_language::decoded(self.read_bytes(most)?)
            .map_err(|error| SourceError::NoText { name, error })
    }

    /// Reads all bytes. Fails if there are more than `most`.
    pub(crate) fn read_bytes(&self, most: u64) -> Result<Vec<u8>, SourceError> {
        let name = self.to_string();
        let mut bytes = Vec::new();
        let read = self
            .open()
            .and_then(|reader| reader.take(most + 1).read_to_end(&mut bytes));
        match read {
            Ok(bytes) if bytes as u64 > most => Err(SourceError::TooLarge { name, most }),
            Ok(_) => Ok(bytes),
            Err(error) => Err(SourceError::Unreadable { name, error }),
        }
    }
}

impl FromStr for Source {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(match text {
            "-" => Self::StandardInput,
            path => Self::File(path.into()),
        })
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::StandardInput => f.write_str("-"),
        }
    }
}
