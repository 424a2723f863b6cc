//! The process that this one has replaced. Its last responses still change the counters, which this process owns.

use std::{fs::File, io, os::unix::fs::FileExt as _, time::Duration};

use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use tokio::time::{sleep, timeout};
use tracing::info;

use super::reload::Predecessor;

/// Time between two looks at the process.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The open command line of the process, which becomes empty at its end and never that of another process.
pub(super) struct PreviousProcess(Option<File>);

impl PreviousProcess {
    /// Call it while the predecessor still waits for this process.
    pub(super) fn find(predecessor: Option<Predecessor>) -> Self {
        // The predecessor has made the socket that is the standard input.
        let maker = predecessor.and_then(|_| getsockopt(&io::stdin(), PeerCredentials).ok());
        Self(maker.and_then(|maker| File::open(format!("/proc/{}/cmdline", maker.pid())).ok()))
    }

    /// Waits for its end, for at most `bound`. Each process does so before it ends, so this covers all earlier ones.
    pub(super) async fn end(&self, bound: Duration) {
        if self.is_running() {
            info!("waiting for the last requests of the previous process");
        }
        let ended = async {
            while self.is_running() {
                sleep(POLL_INTERVAL).await;
            }
        };
        let _ = timeout(bound, ended).await;
    }

    fn is_running(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|file| matches!(file.read_at(&mut [0], 0), Ok(1)))
    }
}
