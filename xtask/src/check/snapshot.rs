//! The files of a checkout at one moment.

use std::{
    collections::BTreeMap,
    fs,
    hash::{DefaultHasher, Hash, Hasher as _},
    io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};

use crate::shell;

/// The content of a file, with all that Git would record about it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Content {
    File { bytes: Vec<u8>, is_executable: bool },
    Link(PathBuf),
}

impl Content {
    /// Reads a file; `None` if there is no file or link at this path.
    pub(super) fn read(path: &Path) -> io::Result<Option<Self>> {
        let Ok(metadata) = fs::symlink_metadata(path) else {
            return Ok(None);
        };
        Ok(if metadata.is_symlink() {
            Some(Self::Link(fs::read_link(path)?))
        } else if metadata.is_file() {
            Some(Self::File {
                bytes: fs::read(path)?,
                is_executable: metadata.permissions().mode() & 0o100 != 0,
            })
        } else {
            None
        })
    }
}

/// The files that Git tracks or would add, by their paths in the checkout.
#[derive(Debug, Default)]
pub(super) struct Snapshot(pub BTreeMap<String, Content>);

impl Snapshot {
    /// Reads the checkout, with its uncommitted changes. It leaves out the cache, which may lie in the checkout.
    pub(super) fn of_checkout(cache: &Path) -> Result<Self> {
        let mut files = BTreeMap::new();
        for name in shell::listed_files()? {
            let path = shell::root().join(&name);
            if !path.starts_with(cache) {
                let content = Content::read(&path).with_context(|| name.clone())?;
                files.extend(content.map(|content| (name, content)));
            }
        }
        Ok(Self(files))
    }

    /// Returns the files whose paths begin with a prefix.
    pub(super) fn below(&self, prefix: &str) -> impl Iterator<Item = (&String, &Content)> {
        let files = self.0.range(prefix.to_owned()..);
        files.take_while(move |(path, _)| path.starts_with(prefix))
    }

    /// Returns the text of a file; empty if there is none, or if it is binary.
    pub(super) fn text(&self, path: &str) -> &str {
        match self.0.get(path) {
            Some(Content::File { bytes, .. }) => str::from_utf8(bytes).unwrap_or_default(),
            _ => "",
        }
    }
}

/// Returns a hash that is the same in every run with the same compiler.
pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Returns the files with uncommitted changes, or else those of the last commit.
pub(super) fn latest_changes() -> Vec<String> {
    // A repository with fewer than two commits has no such change.
    let paths = |arguments| shell::git_paths(arguments).unwrap_or_default();
    let mut uncommitted = paths("diff -z --name-only HEAD");
    uncommitted.extend(paths("ls-files -z --others --exclude-standard"));
    if uncommitted.is_empty() {
        return paths("diff -z --name-only HEAD~ HEAD");
    }
    uncommitted
}

#[cfg(test)]
impl<'a> FromIterator<(&'a str, &'a str)> for Snapshot {
    fn from_iter<I: IntoIterator<Item = (&'a str, &'a str)>>(files: I) -> Self {
        let file = |(path, text): (&str, &str)| {
            let content = Content::File {
                bytes: text.into(),
                is_executable: text.starts_with("#!"),
            };
            (path.to_owned(), content)
        };
        Self(files.into_iter().map(file).collect())
    }
}
