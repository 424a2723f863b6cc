//! Names of the znodes of [users' locks](crate::locks), which backups and sweeps need too.

/// Directories below the fleet's root: of locks, of their numbers of slots, of the records of kept slots, of
/// the commands that use them, and of jobs that are done.
pub(crate) const NAMED: &str = "named-locks";
pub(crate) const SLOTS: &str = "lock-slots";
pub(crate) const KEPT: &str = "kept-locks";
pub(crate) const COMMANDS: &str = "kept-commands";
pub(crate) const DONE_JOBS: &str = "done-jobs";
/// The directory of the notes of holders.
pub(crate) const NOTES: &str = "lock-notes";
/// The znode with the base of all fences.
pub(super) const FENCE_BASE: &str = "fence-base";
/// The znodes that describe holders, which a backup leaves out.
pub(crate) const HOLDER_ZNODES: [&str; 5] = [NAMED, KEPT, COMMANDS, NOTES, FENCE_BASE];
/// The znodes that clients without credentials may read.
pub(super) const READABLE_ZNODES: [&str; 7] =
    [NAMED, SLOTS, KEPT, COMMANDS, DONE_JOBS, NOTES, FENCE_BASE];
