//! The gate file, which each process reads once.

use std::{net::SocketAddr, path::PathBuf};

use weir_language::FileKind;
use weir_system::rejections::FileState;

use super::system::read_checked;
use crate::config::{self, Config};

/// A gate file, with the address of `--listen`.
pub(super) struct GateFile {
    path: PathBuf,
    listen: Option<SocketAddr>,
    state: FileState,
}

impl GateFile {
    pub(super) fn new(path: PathBuf, listen: Option<SocketAddr>) -> Self {
        Self {
            state: FileState::new(&path),
            path,
            listen,
        }
    }

    /// Reads the file, and adds a line to `problems` for each error and warning.
    pub(super) fn read(&self, problems: &mut Vec<String>) -> Result<Config, String> {
        read_checked(
            &self.path,
            FileKind::Gate,
            |text| config::check_with_listen(text, self.listen),
            problems,
        )
    }

    /// Marks the file as rejected until the next reload, if its errors are a reason why this one has failed.
    pub(super) fn note_failed_reload(&self) {
        // A pipe cannot be read again.
        if self.path.is_file() || !self.path.exists() {
            let read = self.read(&mut Vec::new());
            self.state.record(
                &read.map_err(|error| format!("{error} (the corrected file needs a reload)")),
            );
        }
    }
}
