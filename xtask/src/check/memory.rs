//! The place for the temporary files of tests that wait for timers.
//!
//! A linker beside them can stall the disk for more than a second. ZooKeeper then loses sessions, strict limits refuse
//! requests, and nodes report a bad disk, all as they should. Tests of a failing disk make their own fault.

use std::path::Path;

use crate::shell;

const DIRECTORY: &str = "/dev/shm";
/// Minimum free space. With less, as in many containers, the files stay on the disk.
const MIN_FREE_BYTES: u64 = 2 << 30;

/// Returns a directory in memory, if the machine has one with enough room.
pub(super) fn directory() -> Option<&'static Path> {
    let directory = Path::new(DIRECTORY);
    let has_room = shell::free_bytes(directory).is_ok_and(|free| free >= MIN_FREE_BYTES);
    has_room.then_some(directory)
}
