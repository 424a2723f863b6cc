//! Changes of files, found by polling. That works on every file system, with editors that replace a file, and through
//! the links that Kubernetes swaps.
//!
//! The caller looks at its own interval, in a thread, in a task, or when it needs the content. It takes a [`Stamp`]
//! before it reads, so that the next look finds a change during the read.

use std::{
    fs::{self, Metadata},
    os::unix::fs::MetadataExt as _,
    path::Path,
};

/// The metadata that tells one state of a file from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    device: u64,
    inode: u64,
    length: u64,
    modified: (i64, i64),
    /// The time of the last change of any kind, which `cp -p` and `rsync` cannot set back.
    changed: Option<(i64, i64)>,
}

impl Stamp {
    /// Returns the stamp of the file to which a path leads; `None` if there is none, or if it is out of reach.
    pub fn of(path: impl AsRef<Path>) -> Option<Self> {
        fs::metadata(path).ok().as_ref().map(Self::from)
    }

    /// Returns a stamp that stays the same if the file only gets another owner or mode.
    #[must_use]
    pub const fn ignoring_permissions(self) -> Self {
        Self {
            changed: None,
            ..self
        }
    }

    /// Returns the size of the file in bytes.
    #[must_use]
    pub const fn length(self) -> u64 {
        self.length
    }
}

impl From<&Metadata> for Stamp {
    fn from(found: &Metadata) -> Self {
        Self {
            device: found.dev(),
            inode: found.ino(),
            length: found.len(),
            modified: (found.mtime(), found.mtime_nsec()),
            changed: Some((found.ctime(), found.ctime_nsec())),
        }
    }
}

/// The time for which a change waits, so that a half-written file is not read.
#[derive(Clone, Copy, Debug)]
pub enum Wait {
    /// It counts at once.
    Never,
    /// It counts when the next look finds no further change.
    UntilSettled,
    /// Like [`Self::UntilSettled`], but a file that keeps changing waits for at most this number of looks.
    AtMostLooks(u32),
}

/// The decision when to read a file again.
///
/// `S` is the state that a look finds: a stamp, the stamps of several files, or the content of a small one. The default
/// follower has read nothing, so every state is a change.
#[derive(Clone, Debug)]
pub struct FileFollower<S = Option<Stamp>> {
    /// The state that was read last.
    read: Option<S>,
    /// The state at the last look if it differed, with the number of such looks in a row.
    pending: Option<(S, u32)>,
}

impl<S> Default for FileFollower<S> {
    fn default() -> Self {
        Self {
            read: None,
            pending: None,
        }
    }
}

impl<S: PartialEq> FileFollower<S> {
    /// Follows a file that is read in this state.
    pub const fn new(read: S) -> Self {
        Self {
            read: Some(read),
            pending: None,
        }
    }

    /// Returns the state that was read last.
    pub const fn last_read(&self) -> Option<&S> {
        self.read.as_ref()
    }

    /// Takes the state at a look. Returns true if the caller should read the file now, which then counts as read.
    pub fn take_change(&mut self, found: S, wait: Wait) -> bool {
        let pending = self.pending.take();
        if self.last_read() == Some(&found) {
            return false;
        }
        let (is_settled, looks) =
            pending.map_or((false, 0), |(last, looks)| (last == found, looks));
        let is_due = match wait {
            Wait::Never => true,
            Wait::UntilSettled => is_settled,
            Wait::AtMostLooks(most) => is_settled || looks >= most,
        };
        if is_due {
            self.read = Some(found);
        } else {
            self.pending = Some((found, looks.saturating_add(1)));
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use std::{
        fs::{File, Permissions},
        os::unix::fs::{PermissionsExt as _, symlink},
        time::{Duration, Instant, UNIX_EPOCH},
    };

    use super::*;

    #[test]
    fn a_change_is_read_once_after_its_wait() {
        for (wait, looks, expected) in [
            (Wait::Never, "aabbca", "..b.ca"),
            (Wait::UntilSettled, "abbbcdee", "..b....e"),
            (Wait::UntilSettled, "babab", "....."),
            (Wait::AtMostLooks(2), "bcdefgg", "..d..g."),
            (Wait::AtMostLooks(2), "bcadd", "....d"),
        ] {
            let mut follower = FileFollower::new('a');
            let look = |state| follower.take_change(state, wait).then_some(state);
            let reads = looks.chars().map(look).map(|read| read.unwrap_or('.'));
            assert_eq!(String::from_iter(reads), expected, "{wait:?} {looks}");
        }
    }

    #[test]
    fn a_missing_file_is_a_change_before_the_first_read() {
        let mut follower: FileFollower = FileFollower::default();
        assert!(follower.take_change(None, Wait::Never));
        assert!(!follower.take_change(None, Wait::Never));
    }

    #[test]
    fn a_swapped_link_changes_the_stamp_despite_equal_sizes_and_times() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("link");
        let [old, new] = ["old", "new"].map(|name| {
            let file = File::create(directory.path().join(name)).unwrap();
            file.set_modified(UNIX_EPOCH).unwrap();
            symlink(name, &link).unwrap();
            let stamp = Stamp::of(&link).unwrap();
            fs::remove_file(&link).unwrap();
            stamp.ignoring_permissions()
        });
        assert_ne!(old, new);
        assert_eq!(Stamp::of(&link), None);
    }

    #[test]
    fn another_mode_is_a_change_unless_it_is_ignored() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let stamp = || Stamp::of(&file).unwrap();
        let before = stamp();
        let deadline = Instant::now() + Duration::from_secs(30);
        // The clock of a file system is coarse.
        while stamp() == before {
            assert!(Instant::now() < deadline, "the stamp does not change");
            fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
        }
        assert_eq!(
            stamp().ignoring_permissions(),
            before.ignoring_permissions()
        );
    }
}
