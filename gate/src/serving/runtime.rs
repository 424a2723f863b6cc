//! The threads of a process that serves many connections.

use std::{io, num::NonZero, thread};

use tokio::runtime::{Builder, Runtime};

/// Returns a runtime with a thread for each core.
///
/// # Errors
///
/// If the system refuses threads or files.
pub fn runtime() -> io::Result<Runtime> {
    let mut builder = match thread::available_parallelism().map_or(1, NonZero::get) {
        1 => Builder::new_current_thread(),
        _ => Builder::new_multi_thread(),
    };
    builder.enable_all().build()
}
