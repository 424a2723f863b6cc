//! Endpoints that are Unix sockets. The author of a fleet's policy need not be trusted on every host, and the
//! gate can open sockets that clients must never reach, such as that of its node.

use std::{
    fs::File,
    io,
    os::fd::AsRawFd as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use nix::{
    fcntl::{OFlag, open},
    sys::stat::Mode,
};
use tokio::{net::UnixStream, time::sleep};
use tracing::warn;
use weir_model::requests::{ListedEndpoint, Location};

/// The pause while the queue of a socket is full. The time limit for connecting ends the attempts.
const FULL_QUEUE_PAUSE: Duration = Duration::from_millis(20);

/// The sockets that endpoints may name on this host.
#[derive(Clone)]
pub(crate) enum AllowedSockets {
    All,
    /// Those directly in these directories.
    Within(Arc<[PathBuf]>),
}

impl AllowedSockets {
    /// Returns the endpoints that this host allows, and logs the others.
    pub(super) fn filter(&self, service: &str, listed: &[ListedEndpoint]) -> Vec<ListedEndpoint> {
        let all = listed.iter().cloned();
        let (allowed, refused): (Vec<_>, Vec<_>) = all.partition(|one| self.allows(&one.location));
        for endpoint in refused {
            warn!(
                service,
                %endpoint,
                "leaving out a socket; add its directory to `socket_directories` in [services] of the gate file"
            );
        }
        allowed
    }

    fn allows(&self, location: &Location) -> bool {
        let (Self::Within(directories), Location::Socket(path)) = (self, location) else {
            return true;
        };
        let parent = Path::new(path).parent();
        directories.iter().any(|allowed| parent == Some(allowed))
    }

    /// Connects to a socket that [`Self::filter`] has passed.
    pub(super) async fn connect(&self, path: &str) -> io::Result<UnixStream> {
        if matches!(self, Self::All) {
            return connect(path).await;
        }
        // The descriptor keeps the file, so no link can replace it between the check and the connection.
        let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let file = File::from(open(path, flags, Mode::empty())?);
        if file.metadata()?.is_symlink() {
            return Err(io::Error::other(
                "it is a link, which could leave `socket_directories`; name the socket itself",
            ));
        }
        connect(&format!("/proc/self/fd/{}", file.as_raw_fd())).await
    }
}

/// Connects, and waits for room in the server's queue as TCP would.
async fn connect(path: &str) -> io::Result<UnixStream> {
    loop {
        match UnixStream::connect(path).await {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                sleep(FULL_QUEUE_PAUSE).await
            }
            result => return result,
        }
    }
}
