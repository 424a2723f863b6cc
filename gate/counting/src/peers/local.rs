//! The links between the processes of a gate alone, over Unix sockets in its state directory.
//!
//! There are several processes during reloads. They share the counters like listed servers, so a process that
//! still answers its last requests counts them at the new one.

use std::{
    fs::{self, File},
    io,
    os::fd::AsRawFd as _,
    path::{Path, PathBuf},
    time::Duration,
};

use futures::future::join_all;
use tokio::{
    net::{UnixListener, UnixStream},
    task::JoinSet,
    time::sleep,
};
use weir_gate_core::GateId;
use weir_system::durable;

use super::link::Links;

const PREFIX: &str = "socket-";
/// The time between two looks for processes without a link.
const REDIAL_PERIOD: Duration = Duration::from_secs(1);

/// The directory of the sockets. This process's socket is removed with it.
struct Sockets {
    directory: File,
    links: Links,
}

/// Links this process to the others that use the directory, and keeps the links.
pub(crate) async fn join(
    directory: &Path,
    links: Links,
    tasks: &mut JoinSet<()>,
) -> io::Result<()> {
    // Only the gate's user may enter, since a link can change counters.
    durable::create_private_directory(directory)?;
    let directory = File::open(directory)?;
    let sockets = Sockets { directory, links };
    // Listen first: of two processes that start together, at least one reaches the other.
    let listener = UnixListener::bind(sockets.path_of(sockets.links.hub().me()));
    let listening =
        listener.map(|listener| drop(tasks.spawn(sockets.links.clone().serve_locally(listener))));
    let reached = sockets.dial_missing().await;
    sockets.links.hub().wait_for_rows(&reached).await;
    tasks.spawn(async move {
        loop {
            sleep(REDIAL_PERIOD).await;
            sockets.dial_missing().await;
        }
    });
    listening
}

impl Sockets {
    /// Returns a short name of the directory, since the path of a socket has at most 107 bytes.
    fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.directory.as_raw_fd()).into()
    }

    fn path_of(&self, member: GateId) -> PathBuf {
        self.path().join(format!("{PREFIX}{:016x}", member.0))
    }

    /// Dials the processes without a link, and returns those that have answered.
    async fn dial_missing(&self) -> Vec<GateId> {
        let hub = self.links.hub();
        let entries = fs::read_dir(self.path()).into_iter().flatten();
        let members = entries.filter_map(|entry| {
            let name = entry.ok()?.file_name();
            u64::from_str_radix(name.to_str()?.strip_prefix(PREFIX)?, 16).ok()
        });
        let missing = members
            .map(GateId)
            .filter(|&member| member != hub.me() && !hub.is_linked(member));
        let reached = join_all(missing.map(|member| self.dial(member))).await;
        reached.into_iter().flatten().collect()
    }

    async fn dial(&self, member: GateId) -> Option<GateId> {
        let path = self.path_of(member);
        match UnixStream::connect(&path).await {
            Ok(stream) => self.links.dial_locally(stream).await.ok(),
            Err(error) => {
                // Its process was killed.
                if error.kind() == io::ErrorKind::ConnectionRefused {
                    let _ = fs::remove_file(path);
                }
                None
            }
        }
    }
}

impl Drop for Sockets {
    fn drop(&mut self) {
        let _ = fs::remove_file(self.path_of(self.links.hub().me()));
    }
}
