//! The search for limits files.

use std::{
    collections::HashSet,
    fs,
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use weir_system::follow::Stamp;

use super::directory::Directory;
use crate::load_error::LoadError;

/// Maximum number of files and directories. A directory with more is refused.
const MAX_ENTRIES: usize = 10_000;

/// The limits files at one time.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Listing {
    /// The files, in the order of their paths.
    pub files: Vec<Listed>,
    /// The paths that could not be searched, each with the reason.
    pub unreadable: Vec<(PathBuf, String)>,
    /// True if Kubernetes maintains one of the directories.
    pub has_config_map: bool,
}

/// A file, with properties that change with its content.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Listed {
    pub path: PathBuf,
    pub stamp: Stamp,
}

impl Listing {
    /// Searches a directory. Links are followed, and broken ones skipped.
    pub(crate) fn of(directory: &Directory) -> Result<Self, LoadError> {
        let path = &directory.path;
        let mut search = Search {
            directory,
            listing: Self::default(),
            pending: Vec::new(),
            seen: HashSet::new(),
        };
        let own = search.visit(path);
        if directory.includes_siblings
            && let Some(parent) = path.parent()
        {
            search.pending.push(parent.to_owned());
        }
        while !search.is_full()
            && let Some(next) = search.pending.pop()
        {
            // The directory can be readable although its parent is not.
            if let Err(error) = search.visit(&next)
                && Some(&*next) != path.parent()
            {
                search.listing.unreadable.push((next, error.to_string()));
            }
        }
        if search.is_full() {
            let message = format!("more than {MAX_ENTRIES} files and directories");
            return Err(LoadError::new(path.display(), message));
        }
        let mut listing = search.listing;
        if let Err(error) = own {
            if !directory.includes_siblings {
                return Err(LoadError::new(path.display(), error));
            }
            let is_absent = matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory);
            if !is_absent || listing.files.is_empty() {
                listing.unreadable.push((path.clone(), error.to_string()));
            }
        }
        listing.files.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(listing)
    }
}

struct Search<'a> {
    directory: &'a Directory,
    listing: Listing,
    pending: Vec<PathBuf>,
    /// Devices and inodes, since links may lead to a file twice, or in a circle.
    seen: HashSet<(u64, u64)>,
}

impl Search<'_> {
    fn is_full(&self) -> bool {
        self.seen.len() + self.listing.unreadable.len() > MAX_ENTRIES
    }

    fn visit(&mut self, directory: &Path) -> io::Result<()> {
        // Kubernetes keeps the old and the new version of a config map under names with two dots.
        let ignored: &[u8] = if self.directory.ignores_dot_files {
            b"."
        } else {
            b".."
        };
        let names = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        names.sort();
        for name in names {
            self.listing.has_config_map |= name == "..data";
            if !name.as_encoded_bytes().starts_with(ignored) && !self.is_full() {
                self.add(directory.join(name));
            }
        }
        Ok(())
    }

    fn add(&mut self, path: PathBuf) {
        let own = &self.directory.path;
        let (name, prefix) = (dotted(&path), dotted(own) + ".");
        let is_wanted = path.starts_with(own) || name.starts_with(&prefix);
        // The directory `a` leads to the files of the prefix `a.b.`.
        if path == *own || !(is_wanted || prefix.starts_with(&(name + "."))) {
            return;
        }
        match fs::metadata(&path) {
            Ok(found) if !self.seen.insert((found.dev(), found.ino())) => {}
            Ok(found) if found.is_dir() => self.pending.push(path),
            Ok(found) if found.is_file() && is_wanted => self.listing.files.push(Listed {
                path,
                stamp: Stamp::from(&found),
            }),
            Err(error) if error.kind() != ErrorKind::NotFound => {
                self.listing.unreadable.push((path, error.to_string()));
            }
            _ => {}
        }
    }
}

/// Returns a path with dots for its slashes, which is the reference server's name for a file.
fn dotted(path: &Path) -> String {
    let parts: Vec<_> = path.iter().map(|part| part.to_string_lossy()).collect();
    parts.join(".")
}
