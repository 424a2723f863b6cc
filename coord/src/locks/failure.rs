//! The errors of locks, and the bounds that they name.

use thiserror::Error;
use zookeeper_client::Error;

use crate::zookeeper::{explain, is_definite_no};

/// The longest name or path of a lock, in bytes.
pub const LOCK_NAME_MAX: usize = 100;
/// The longest key of a job, in bytes.
pub const KEY_BYTES_MAX: usize = 100;
/// Maximum number of slots of a lock.
pub const SLOTS_MAX: u32 = 1_000;
/// Maximum number of slots that hosts keep, over all locks. Every node reads their records.
pub(super) const KEPT_MAX: usize = 1_000;

/// The reason why a request about a lock failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LockFailure {
    /// The name cannot be a znode's.
    #[error(
        "lock name {0:?}: use 1 to {LOCK_NAME_MAX} of a-z, A-Z, 0-9, `.`, `_` and `-`, or a path \
         like /app/locks/job"
    )]
    Name(String),
    /// The name is a relative path, as in Consul. This is the name to use instead.
    #[error("a lock's name has no `/`, unless it is an absolute path in ZooKeeper: write `{0}`")]
    Slashes(String),
    /// The path is not in a directory that the node file names.
    #[error(
        "{path} is outside the directories of locks: add `paths = [{directory:?}]` to `[locks]` in the \
         node file. A lock is not a file: a name without `/` needs no setting"
    )]
    Outside {
        /// The lock's path.
        path: String,
        /// The directory that would admit it.
        directory: String,
    },
    /// The path is among the znodes of fleets, or of ZooKeeper itself.
    #[error("{0} belongs to Weir or to ZooKeeper: use a name without `/`, or another path")]
    Reserved(String),
    /// The key of a job is empty or too long.
    #[error("key {0:?}: use 1 to {KEY_BYTES_MAX} bytes")]
    Key(String),
    /// The number of slots is out of range.
    #[error("{0} slots: expected 1 to {SLOTS_MAX}")]
    SlotCount(u32),
    /// The holders use another number of slots.
    #[error(
        "the lock is in use with `--slots {0}`: write that, or leave the option out; another number \
         works once nobody holds the lock"
    )]
    OtherSlots(u32),
    /// Several holders would run the same job.
    #[error(
        "the lock has {0} slots, but `--once` needs a lock with one: use another name, or `--slots 1`"
    )]
    OnceWithSlots(u32),
    /// Other clients use the path as a semaphore, whose number of slots Weir does not have.
    #[error("other clients hold this lock as a semaphore: give their number with `--slots`")]
    Semaphore,
    /// Somebody else holds it.
    #[error("the lock is not free")]
    Busy,
    /// Hosts keep too many slots.
    #[error("hosts keep {KEPT_MAX} locks already: give some back with `weir unlock`")]
    TooManyKept,
    /// No ZooKeeper server answered in time.
    #[error("no ZooKeeper server answers")]
    Unreachable,
    /// ZooKeeper refused.
    #[error("ZooKeeper: {0}")]
    Refused(String),
    /// The holder's znode is gone.
    #[error("nobody holds the lock")]
    NotHeld,
}

impl From<Error> for LockFailure {
    fn from(error: Error) -> Self {
        if is_definite_no(&error) || error == Error::AuthFailed {
            Self::Refused(explain(&error))
        } else {
            Self::Unreachable
        }
    }
}

/// The error of work that was dropped because somebody else may hold its lock soon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the lock was lost")]
pub struct Lost;
