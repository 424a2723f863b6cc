//! The files of a directory, read and decoded.

use std::{
    collections::HashSet,
    fs::{self, File, Metadata},
    io::{self, Read as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use weir_gate_core::descriptors::Position;

use super::{
    document,
    yaml::{self, Remark},
};
use crate::ratelimit::load_error::LoadError;
use crate::ratelimit::wire::Limits;

/// Maximum size of a file. A larger one is refused.
const MAX_FILE_BYTES: u64 = 8 << 20;
/// Maximum number of files and directories. A directory with more is refused.
const MAX_ENTRIES: usize = 10_000;
/// Maximum number of warnings about one file. Further ones are dropped.
const MAX_WARNINGS: usize = 20;

/// A directory of limits files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directory {
    /// Its path. All files below it count, whatever their extension.
    pub path: PathBuf,
    /// Skip files and directories whose names begin with a dot.
    pub ignores_dot_files: bool,
    /// Merge files with the same domain.
    pub merges_domains: bool,
}

/// Valid limits, and the parts of their files that have no effect.
#[derive(Debug, Default)]
pub struct Loaded {
    /// The limits.
    pub limits: Limits,
    /// The warnings.
    pub warnings: Vec<LoadError>,
}

/// A file, with properties that change with its content.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Listed {
    path: PathBuf,
    inode: u64,
    length: u64,
    changed: (i64, i64),
}

impl Directory {
    /// Reads all files, in the order of their paths.
    ///
    /// # Errors
    ///
    /// The first problem.
    pub fn load(&self) -> Result<Loaded, LoadError> {
        let mut files = self.list()?.into_iter();
        files.try_fold(Loaded::default(), |loaded, Listed { path, .. }| {
            let bytes = read(&path).map_err(|error| LoadError::new(path.display(), error))?;
            loaded.add(&path.display().to_string(), &bytes, self.merges_domains)
        })
    }

    pub(super) fn list(&self) -> Result<Vec<Listed>, LoadError> {
        let mut files = Vec::new();
        let mut directories = vec![self.path.clone()];
        // Links may lead to a file twice, or in a circle.
        let mut seen = HashSet::new();
        while let Some(directory) = directories.pop() {
            let unreadable = |error| LoadError::new(directory.display(), error);
            for (path, found) in self.entries(&directory).map_err(unreadable)? {
                if !seen.insert((found.dev(), found.ino())) {
                    continue;
                }
                if seen.len() > MAX_ENTRIES {
                    let message = format!("more than {MAX_ENTRIES} files and directories");
                    return Err(LoadError::new(self.path.display(), message));
                }
                if found.is_dir() {
                    directories.push(path);
                } else if found.is_file() {
                    files.push(Listed {
                        path,
                        inode: found.ino(),
                        length: found.len(),
                        changed: (found.ctime(), found.ctime_nsec()),
                    });
                }
            }
        }
        files.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(files)
    }

    /// Returns the entries of one directory by name. Links are followed, and broken ones skipped.
    fn entries(&self, directory: &Path) -> io::Result<Vec<(PathBuf, Metadata)>> {
        // Kubernetes keeps the old and the new version of a config map under names with two dots.
        let ignored: &[u8] = if self.ignores_dot_files { b"." } else { b".." };
        let mut entries = Vec::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if entry.file_name().as_encoded_bytes().starts_with(ignored) {
                continue;
            }
            match fs::metadata(entry.path()) {
                Ok(found) => entries.push((entry.path(), found)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        entries.sort_by(|a, b| a.0.cmp(&b.0));
        Ok(entries)
    }
}

impl Loaded {
    /// Adds the content of a file. With `merges` it may continue the domain of an earlier one.
    ///
    /// # Errors
    ///
    /// The first problem, with line and column.
    pub fn add(mut self, name: &str, bytes: &[u8], merges: bool) -> Result<Self, LoadError> {
        let located = |remark: Remark| LoadError {
            position: Some(remark.position),
            ..LoadError::new(name, remark.message)
        };
        let mut warnings = Vec::new();
        let text = decoded(bytes).map_err(located)?;
        let document = yaml::parse(&text, &mut warnings)
            .and_then(|root| document::parse(root.as_deref(), &mut warnings));
        let document = document.map_err(|error| located(with_invisible_cause(error, &text)))?;
        let added = self.limits.add(document, merges);
        self.limits = added.map_err(|error| LoadError::of_document(name, &error))?;
        let warnings = warnings.into_iter().take(MAX_WARNINGS);
        self.warnings.extend(warnings.map(located));
        Ok(self)
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut file = File::open(path)?.take(MAX_FILE_BYTES + 1);
    if file.read_to_end(&mut bytes)? as u64 > MAX_FILE_BYTES {
        let most = MAX_FILE_BYTES >> 20;
        let message = format!("larger than {most} MiB; split it and set MERGE_DOMAIN_CONFIG=true");
        return Err(io::Error::other(message));
    }
    Ok(bytes)
}

/// Points to a no-break space, which text from web pages has and editors do not show.
fn with_invisible_cause(mut error: Remark, text: &str) -> Remark {
    if let Some(index) = text.lines().position(|line| line.contains('\u{a0}')) {
        let line = index + 1;
        error.message += &format!("; line {line} has a no-break space, which is no space in YAML");
    }
    error
}

/// Decodes UTF-8, or UTF-16 with a byte order mark.
fn decoded(bytes: &[u8]) -> Result<String, Remark> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units = bytes.as_chunks().0.iter().copied().map(unit);
        let letters = char::decode_utf16(units).map(|letter| letter.unwrap_or('\0'));
        letters.collect::<String>()
    };
    let text = match bytes {
        [0xFF, 0xFE, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xEF, 0xBB, 0xBF, rest @ ..] | rest => {
            let chunks = rest.utf8_chunks().flat_map(|chunk| {
                let invalid = if chunk.invalid().is_empty() { "" } else { "\0" };
                [chunk.valid(), invalid]
            });
            chunks.collect()
        }
    };
    // A zero stands for whatever could not be decoded. The parser would take it for the end.
    let Some((before, _)) = text.split_once('\0') else {
        return Ok(text);
    };
    let position = Position {
        line: before.split('\n').count(),
        column: before.chars().rev().take_while(|c| *c != '\n').count() + 1,
    };
    let reason = "this is not UTF-8; save the file in that encoding";
    Err(Remark::unreadable(position, reason))
}
