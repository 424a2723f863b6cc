//! Priority of the lab over other processes.
//!
//! Results must describe the fleet, not a compiler on the same machine. A sender that waits for a processor
//! offers no traffic, and a waiting daemon misses its tick.

#![allow(unsafe_code)]

use std::io;

use anyhow::{Context as _, Result};

/// Niceness above all default priorities and below real-time ones.
const NICENESS: libc::c_int = -15;
/// The lead of a daemon over the other programs of its host, as `Nice=` in its systemd unit gives it.
const LEAD_OF_A_DAEMON: libc::c_int = 10;

/// Raises the priority of the calling thread. New threads and processes inherit it.
pub(crate) fn raise_priority() -> Result<()> {
    set_niceness(NICENESS)
}

/// Gives the calling thread the priority that an ordinary program has beside a daemon.
pub(crate) fn run_as_ordinary_program() -> Result<()> {
    set_niceness(NICENESS + LEAD_OF_A_DAEMON)
}

fn set_niceness(niceness: libc::c_int) -> Result<()> {
    // SAFETY: the call takes no pointers; 0 is the calling thread.
    let result = unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, niceness) };
    if result == 0 {
        return Ok(());
    }
    Err(io::Error::last_os_error()).context("cannot raise the priority: this needs root")
}
