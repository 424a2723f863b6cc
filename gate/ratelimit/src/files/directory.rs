//! The files of a directory, read and decoded.

use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use weir_gate_core::descriptors::Position;
use weir_language::FileKind;

use super::{
    document,
    listing::{Listed, Listing},
    yaml::{self, Remark},
};
use crate::load_error::LoadError;
use crate::wire::Limits;
use weir_language::NoText;

/// Maximum size of a file. A larger one is refused.
const MAX_FILE_BYTES: u64 = FileKind::Descriptors.max_bytes();
/// Maximum size of all files together, both on disk and with their aliases expanded. More is refused.
const MAX_TOTAL_BYTES: u64 = 256 << 20;
/// Maximum number of warnings about one file. Further ones are dropped.
const MAX_WARNINGS: usize = 20;

/// A directory of limits files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Directory {
    /// Its path. All files below it count, whatever their extension.
    pub path: PathBuf,
    /// Also read the paths beside it that begin with its name and a dot, such as `config.yaml` and
    /// `config.d/` beside `config`. The directory itself may then be absent.
    pub includes_siblings: bool,
    /// Warn about a path that cannot be opened and load the others, unless it has limits in force.
    pub skips_unreadable: bool,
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
    /// The files that were read.
    pub(crate) paths: Vec<PathBuf>,
    /// Their size with all aliases expanded.
    expanded_bytes: u64,
}

impl Directory {
    /// Reads all files, in the order of their paths.
    ///
    /// # Errors
    ///
    /// The first problem.
    pub fn load(&self) -> Result<Loaded, LoadError> {
        self.reload(&[])
    }

    /// Reads all files, to replace the limits of the files `in_force`.
    pub(crate) fn reload(&self, in_force: &[PathBuf]) -> Result<Loaded, LoadError> {
        let Listing {
            files,
            mut unreadable,
            ..
        } = Listing::of(self)?;
        // A file that is too large by itself gets an error with its name.
        let lengths = files
            .iter()
            .map(|file| file.stamp.length().min(MAX_FILE_BYTES));
        if lengths.sum::<u64>() > MAX_TOTAL_BYTES {
            let most = MAX_TOTAL_BYTES >> 20;
            let message =
                format!("the files have more than {most} MiB; keep only limits files here");
            return Err(LoadError::new(self.path.display(), message));
        }
        let mut loaded = Loaded::default();
        for Listed { path, .. } in files {
            match File::open(&path) {
                Ok(file) => {
                    let bytes =
                        read(file).map_err(|error| LoadError::new(path.display(), error))?;
                    loaded =
                        loaded.add(&path.display().to_string(), &bytes, self.merges_domains)?;
                    loaded.paths.push(path);
                }
                Err(error) => unreadable.push((path, error.to_string())),
            }
        }
        for (path, reason) in unreadable {
            let is_lost = |file: &PathBuf| file.starts_with(&path) || loaded.paths.is_empty();
            if !self.skips_unreadable || in_force.iter().any(is_lost) {
                return Err(LoadError::new(path.display(), reason));
            }
            let message = format!("{reason}; no limits are loaded from this path");
            loaded
                .warnings
                .push(LoadError::new(path.display(), message));
        }
        Ok(loaded)
    }
}

impl Loaded {
    /// Reads one file.
    ///
    /// # Errors
    ///
    /// The first problem.
    pub fn of_file(path: &Path) -> Result<Self, LoadError> {
        let bytes = File::open(path)
            .and_then(read)
            .map_err(|error| LoadError::new(path.display(), error))?;
        Self::default().add(&path.display().to_string(), &bytes, false)
    }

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
        let explained =
            |error| match FileKind::of_start(bytes).filter(|kind| *kind != FileKind::Descriptors) {
                Some(kind) => LoadError::new(name, kind.in_place_of(FileKind::Descriptors.title())),
                None => located(with_invisible_cause(error, &text)),
            };
        let root = yaml::parse(&text, &mut warnings).map_err(explained)?;
        self.expanded_bytes += root.as_ref().map_or(0, |root| root.expanded_bytes as u64);
        if self.expanded_bytes > MAX_TOTAL_BYTES {
            let most = MAX_TOTAL_BYTES >> 20;
            let message =
                format!("with their aliases expanded, all files take more than {most} MiB");
            return Err(LoadError::new(name, message));
        }
        let document = document::parse(root.as_deref(), &mut warnings).map_err(explained)?;
        let added = self.limits.add(document, merges);
        self.limits = added.map_err(|error| LoadError::of_document(name, &error))?;
        let warnings = warnings.into_iter().take(MAX_WARNINGS);
        self.warnings.extend(warnings.map(located));
        Ok(self)
    }
}

fn read(file: File) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut file = file.take(MAX_FILE_BYTES + 1);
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
    let position = match weir_language::text_of(bytes.to_vec()) {
        // The parser would take a zero for the end.
        Ok(text) => match text.split_once('\0') {
            Some((before, _)) => Position {
                line: before.split('\n').count(),
                column: before.chars().rev().take_while(|c| *c != '\n').count() + 1,
            },
            None => return Ok(text),
        },
        Err(NoText::Invalid { line, byte }) => Position { line, column: byte },
        Err(error @ NoText::Unmarked) => {
            return Err(Remark::unreadable(
                Position { line: 1, column: 1 },
                &error.to_string(),
            ));
        }
    };
    let reason = "this is not UTF-8; save the file in that encoding";
    Err(Remark::unreadable(position, reason))
}
