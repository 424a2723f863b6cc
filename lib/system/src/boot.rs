//! The identity of the host's present boot.

use std::fs;

/// Returns the kernel's random name for this boot; `None` if it does not tell it.
#[must_use]
pub fn boot_id() -> Option<String> {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(id.trim().to_owned())
}
