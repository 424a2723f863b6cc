//! A file on the command line, or standard input.

use std::{
    convert::Infallible,
    fmt, fs,
    io::{self, Read as _},
    path::PathBuf,
    str::FromStr,
};

use thiserror::Error;
use weir_language::FileKind;

/// Maximum size of a fleet's limits file: the content of a znode, less room for headers.
pub(crate) const MAX_FLEET_BYTES: u64 = 1_000_000;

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
    #[error("{name}:{}: {error}", error.line())]
    NoText {
        name: String,
        error: weir_language::NoText,
    },
    #[error("{name}: larger than {most} bytes{}", reason(*.most, *.kind))]
    TooLarge {
        name: String,
        most: u64,
        kind: Option<FileKind>,
    },
}

fn reason(most: u64, kind: Option<FileKind>) -> String {
    match kind {
        Some(kind) => format!(", the maximum for {}", kind.title()),
        None if most == MAX_FLEET_BYTES => ", more than ZooKeeper can hold".to_owned(),
        None => String::new(),
    }
}

impl Source {
    /// Returns a reader of its bytes.
    fn open(&self) -> io::Result<Box<dyn io::Read>> {
        Ok(match self {
            Self::File(path) => Box::new(fs::File::open(path)?),
            Self::StandardInput => Box::new(io::stdin().lock()),
        })
    }

    /// Reads the whole text. Fails if it is larger than `most` bytes.
    pub(crate) fn read(&self, most: u64) -> Result<String, SourceError> {
        self.decode(self.read_bytes(most)?)
    }

    /// Returns the kind that its name suggests.
    pub(crate) fn kind_by_name(&self) -> Option<FileKind> {
        match self {
            Self::File(path) => FileKind::of_extension(path.extension()?.to_str()?),
            Self::StandardInput => None,
        }
    }

    /// Returns the text in its bytes.
    pub(crate) fn decode(&self, bytes: Vec<u8>) -> Result<String, SourceError> {
        let name = self.to_string();
        weir_language::decoded(bytes).map_err(|error| SourceError::NoText { name, error })
    }

    /// Like [`Self::decode`], but leaves blanks and the ends of lines as they are.
    pub(crate) fn decode_verbatim(&self, bytes: Vec<u8>) -> Result<String, SourceError> {
        let name = self.to_string();
        weir_language::text_of(bytes).map_err(|error| SourceError::NoText { name, error })
    }

    /// Reads all bytes. Fails if there are more than `most`.
    pub(crate) fn read_bytes(&self, most: u64) -> Result<Vec<u8>, SourceError> {
        let reader = self.open().map_err(|error| self.unreadable(error))?;
        self.read_rest(reader, most, None)
    }

    /// Reads a file of any kind, up to the largest size of the kind that its start shows.
    pub(crate) fn read_any(&self) -> Result<(Option<FileKind>, Vec<u8>), SourceError> {
        let (kind, reader) = self
            .open_with_kind()
            .map_err(|error| self.unreadable(error))?;
        let most = kind.unwrap_or(FileKind::Packets).max_bytes();
        Ok((kind, self.read_rest(reader, most, kind)?))
    }

    /// Returns the kind that its start shows, and a reader of all its bytes.
    pub(crate) fn open_with_kind(&self) -> io::Result<(Option<FileKind>, Box<dyn io::Read>)> {
        let mut reader = self.open()?;
        let mut start = Vec::new();
        reader
            .by_ref()
            .take(FileKind::START_BYTES as u64)
            .read_to_end(&mut start)?;
        Ok((
            FileKind::of_start(&start),
            Box::new(io::Cursor::new(start).chain(reader)),
        ))
    }

    /// Returns the kind of its text, which is the first of `expected` unless the text shows one. Fails for any other kind.
    pub(crate) fn kind_among(&self, text: &str, expected: &[FileKind]) -> anyhow::Result<FileKind> {
        if let Some(kind) = FileKind::of(text).filter(|kind| expected.contains(kind)) {
            return Ok(kind);
        }
        if let Some(mismatch) = FileKind::mismatch(text, expected) {
            anyhow::bail!("{self}: {mismatch}");
        }
        Ok(expected[0])
    }

    fn read_rest(
        &self,
        reader: impl io::Read,
        most: u64,
        kind: Option<FileKind>,
    ) -> Result<Vec<u8>, SourceError> {
        let is_long = matches!(self, Self::File(path) if path.metadata().is_ok_and(|found| found.len() > most));
        let mut bytes = Vec::new();
        if is_long
            || reader
                .take(most + 1)
                .read_to_end(&mut bytes)
                .map_err(|error| self.unreadable(error))? as u64
                > most
        {
            return Err(SourceError::TooLarge {
                name: self.to_string(),
                most,
                kind,
            });
        }
        Ok(bytes)
    }

    fn unreadable(&self, error: io::Error) -> SourceError {
        SourceError::Unreadable {
            name: self.to_string(),
            error,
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
