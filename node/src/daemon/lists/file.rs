//! Files with prefix lists, and their copies in the state directory.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use tracing::warn;
use weir_language::{MAX_LIST_BYTES, prefix_list};
use weir_loader::Edition;
use weir_model::{LimitId, prefix::Prefix};
use weir_system::{
    bounded, durable,
    follow::{FileFollower, Stamp, Wait},
    saved,
};

/// Number of checks after which a file is read although it never stops changing, such as one to which a program
/// adds a line several times a second.
const MAX_POSTPONED_CHECKS: u32 = 3;

/// The prefixes of a list.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    /// Sorted, and none contains another.
    pub(super) prefixes: Edition,
    /// A hash of the prefixes; 0 for a list that was never read.
    pub(super) digest: u64,
}

/// A request to check a list's file.
pub(super) struct CheckRequest {
    pub(super) path: String,
    pub(super) copy: PathBuf,
    pub(super) follower: FileFollower,
    /// True if the file should be read even if it has not changed.
    pub(super) is_due: bool,
    /// The content in force; `None` for a list that is not known yet.
    pub(super) known: Option<Content>,
}

/// The result of a check.
#[derive(Debug)]
pub(super) struct CheckResult {
    pub(super) path: String,
    pub(super) follower: FileFollower,
    /// The content in force, or else the last good copy if there is one.
    pub(super) kept: Option<Content>,
    /// The file's content or an error; `None` if there was no reason to read the file. Unchanged prefixes are the
    /// edition in `kept`.
    pub(super) read: Option<Result<Content, String>>,
}

/// Returns the path of a list's last good copy.
pub(super) fn copy(directory: &Path, path: &str) -> PathBuf {
    directory.join(format!("list-{}", LimitId::of(path)))
}

/// Returns the path of a copy that the kernel has not accepted yet.
pub(super) fn next(copy: &Path) -> PathBuf {
    copy.with_extension("next")
}

impl Content {
    pub(super) fn new(prefixes: Vec<Prefix>) -> Self {
        let digest = prefixes.iter().fold(1, |digest, prefix| {
            LimitId::of_key(LimitId(digest), *prefix).0 ^ digest.rotate_left(16)
        });
        let prefixes = prefixes.into();
        Self { prefixes, digest }
    }

    /// Reads the last good copy of a list.
    pub(super) fn of_copy(copy: &Path) -> Option<Self> {
        let decode = |bytes: &[u8]| parse(bytes.to_vec()).map_err(io::Error::other);
        saved::read(copy, "the copy of a list", decode).map(Self::new)
    }

    /// Writes a copy. Without one, the list would be lost if the file were missing at the next start.
    fn write(&self, path: &str, copy: &Path) -> io::Result<()> {
        let lines = self.prefixes.iter().map(|prefix| format!("{prefix}\n"));
        let text: String = std::iter::once(format!("# {path}\n"))
            .chain(lines)
            .collect();
        durable::write_aside(copy, text.as_bytes())
    }
}

impl CheckRequest {
    /// Reads the file if it has changed, but not since the latest check. A file that keeps changing is read
    /// too, unless it became shorter: then it is being written again from the beginning.
    pub(super) fn run(mut self) -> CheckResult {
        let stamp = Stamp::of(&self.path);
        let last = self.follower.last_read().copied().flatten();
        let wait = if self.is_due {
            Wait::Never
        } else if stamp.map(Stamp::length) < last.map(Stamp::length) {
            Wait::UntilSettled
        } else {
            Wait::AtMostLooks(MAX_POSTPONED_CHECKS)
        };
        let has_changed = self.follower.take_change(stamp, wait);
        let kept = self.known.or_else(|| Content::of_copy(&self.copy));
        let read =
            (has_changed || self.is_due).then(|| read(&self.path, &self.copy, kept.as_ref()));
        CheckResult {
            path: self.path,
            follower: self.follower,
            kept,
            read,
        }
    }
}

/// Reads the file of a list.
pub(crate) fn read_list(path: &str) -> Result<Vec<u8>, String> {
    let read = || {
        // Reading from a pipe would block.
        if !fs::metadata(path)?.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        bounded::read(path, MAX_LIST_BYTES)
    };
    read().map_err(|error| error.to_string())
}

fn parse(list: Vec<u8>) -> Result<Vec<Prefix>, String> {
    prefix_list(list).map_err(|problems| {
        let lines: Vec<String> = problems.iter().map(ToString::to_string).collect();
        lines.join("\n")
    })
}

/// Reads a list. Unless it equals `kept`, writes a copy that becomes the valid one once the kernel has accepted it.
fn read(path: &str, copy: &Path, kept: Option<&Content>) -> Result<Content, String> {
    let prefixes = parse(read_list(path)?)?;
    if let Some(kept) = kept.filter(|kept| kept.digest != 0 && *kept.prefixes == *prefixes) {
        return Ok(kept.clone());
    }
    let content = Content::new(prefixes);
    if let Err(error) = content.write(path, &next(copy)) {
        warn!(path, %error, "could not write a copy of this list");
    }
    Ok(content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_copy_is_renamed_and_kept() {
        const DAMAGED: &str = "192.0.2.0/24\n198.51.";
        let directory = tempfile::tempdir().unwrap();
        let copy = copy(directory.path(), "/etc/weir/drop.txt");
        fs::write(&copy, DAMAGED).unwrap();
        assert!(Content::of_copy(&copy).is_none());
        let kept = fs::read_to_string(copy.with_added_extension("unreadable"));
        assert_eq!(kept.unwrap(), DAMAGED);
    }
}
