//! The gate file, which each process reads once.

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use weir_language::{FileKind, decoded};
use weir_system::{bounded, rejections::FileState};

use super::system::read_checked;
use crate::config::{self, Config};

/// The problem of an edit. Its cause may also be a port or another file that it names.
const FAILED_RELOAD: &str = "the reload has failed; `weir check` or the gate's log names the cause, and the corrected file needs another reload";

/// A gate file. It counts as rejected from a failed reload until its text is the one in force.
pub(super) struct GateFile {
    path: PathBuf,
    text_in_force: String,
    has_failed_reload: AtomicBool,
    state: FileState,
}

impl GateFile {
    /// Reads the file, and adds a line to `problems` for each error and warning. `listen` is the address of `--listen`.
    pub(super) fn read(
        path: PathBuf,
        listen: Option<SocketAddr>,
        problems: &mut Vec<String>,
    ) -> Option<(Config, Arc<Self>)> {
        let mut text_in_force = String::new();
        let check = |text: &str| {
            text.clone_into(&mut text_in_force);
            config::check_with_listen(text, listen)
        };
        let config = read_checked(&path, FileKind::Gate, check, problems).ok()?;
        let file = Arc::new_cyclic(|file: &Weak<Self>| {
            let file = file.clone();
            let refresh = move || file.upgrade().iter().for_each(|file| file.refresh());
            Self {
                state: FileState::refreshed_by(&path, refresh),
                path,
                text_in_force,
                has_failed_reload: AtomicBool::new(false),
            }
        });
        Some((config, file))
    }

    pub(super) fn note_failed_reload(&self) {
        self.has_failed_reload.store(true, Relaxed);
    }

    fn refresh(&self) {
        if !self.has_failed_reload.swap(false, Relaxed) {
            return;
        }
        // Reading from a pipe would block.
        let bytes = self
            .path
            .is_file()
            .then(|| bounded::read(&self.path, FileKind::Gate.max_bytes()));
        if bytes.and_then(|bytes| decoded(bytes.ok()?).ok()).as_ref() == Some(&self.text_in_force) {
            self.state.accept();
        } else {
            self.state.reject(FAILED_RELOAD);
            self.note_failed_reload();
        }
    }
}
