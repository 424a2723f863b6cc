//! The node's listening sockets. They are opened while the process still has its privileges, before the event
//! loop starts.

use std::{
    fs::{self, File},
    io,
    net::{SocketAddr, TcpListener},
    os::unix::{
        fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _, fchown},
        net::{UnixListener, UnixStream},
    },
    path::{Path, PathBuf},
};

use nix::{
    sys::{
        socket::{Backlog, listen},
        stat::{Mode, umask},
    },
    unistd::{Gid, Group, getegid},
};
use thiserror::Error;
use tracing::{info, warn};

use crate::{
    config::DEFAULT_SOCKET,
    privileges::{PrivilegeError, Unprivileged, can_change_groups, run_in_group},
};

/// The group whose members may use the operators' socket without being root.
pub const OPERATORS: &str = "weir";
/// The group whose members may take locks without being root.
pub const LOCKERS: &str = "weir-locks";
/// The group whose members may register services without being root.
pub const SERVICES: &str = "weir-services";
/// The group of the gates, which may use the socket for gates.
pub const GATES: &str = "weir-gate";
/// Permissions that are removed from the local socket: only owner and group may read and write.
const SOCKET_UMASK: Mode = Mode::from_bits_truncate(0o117);
/// Mode of the local socket's directory, if it has to be created. The socket's own mode protects it.
const DIRECTORY_MODE: u32 = 0o755;
/// Maximum number of connections from other nodes that wait to be accepted. A whole fleet may connect at once.
/// Further nodes try again after a second.
const MAX_WAITING_PEERS: i32 = 1024;

/// An error while opening a socket.
#[derive(Debug, Error)]
pub enum SocketError {
    /// Another daemon answers on the socket.
    #[error(
        "another daemon is running: it answers on {0}; stop it, or set another `[admin] socket` in a node file"
    )]
    Taken(PathBuf),
    /// The path exists, but is not a socket.
    #[error("{0} exists, but is not a socket; correct `[admin] socket`, or remove the file")]
    NotASocket(PathBuf),
    /// The local socket cannot be created.
    #[error("local socket {path}: {source}")]
    Unix {
        /// The socket's path.
        path: PathBuf,
        /// The error of the system call.
        source: io::Error,
    },
    /// The socket's directory cannot be created, or the process cannot become the socket's user.
    #[error(transparent)]
    Privileges(#[from] PrivilegeError),
    /// The address cannot be bound.
    #[error(
        "{setting} {address}: {source}; is another daemon running, or is this not an address of this host?"
    )]
    Tcp {
        /// The setting with the address.
        setting: &'static str,
        /// The address.
        address: SocketAddr,
        /// The error of the system call.
        source: io::Error,
    },
}

/// Opens a local socket, for root and a group. Replaces the file of a daemon that has crashed.
///
/// The directory is created if necessary. `/run/weir` is given to `user`. In a directory that belongs to
/// `user`, the socket belongs to `user` too.
///
/// # Errors
///
/// A [`SocketError`] with the reason.
pub fn unix(path: &Path, group: &str, user: &Unprivileged) -> Result<UnixListener, SocketError> {
    create(path, group, user, replace)
}

/// Opens a file that a group may lock, with the owners of a local socket. An existing file stays, since it may be
/// locked, and gets the group.
///
/// # Errors
///
/// A [`SocketError`] with the reason.
pub fn lock_file(path: &Path, group: &str, user: &Unprivileged) -> Result<File, SocketError> {
    create(path, group, user, |path| {
        let mut options = File::options();
        options.append(true).create(true);
        let opened = with_socket_mode(|| options.custom_flags(libc::O_NOFOLLOW).open(path));
        if let Ok(file) = &opened
            && let Err(error) = fchown(file, None, Some(getegid().as_raw()))
        {
            warn!(path = %path.display(), group, %error, "cannot give the file to the group");
        }
        let path = path.to_owned();
        opened.map_err(|source| SocketError::Unix { path, source })
    })
}

fn create<T>(
    path: &Path,
    group: &str,
    user: &Unprivileged,
    open: impl FnOnce(&Path) -> Result<T, SocketError>,
) -> Result<T, SocketError> {
    let parent = path.parent().unwrap_or(Path::new("/"));
    let directory = if parent.as_os_str().is_empty() {
        Path::new(".")
    } else {
        parent
    };
    if !directory.is_dir() || Some(directory) == Path::new(DEFAULT_SOCKET).parent() {
        user.prepare_directory(directory, DIRECTORY_MODE)?;
    }
    let is_users = fs::metadata(directory).is_ok_and(|found| found.uid() == user.uid());
    if is_users {
        user.run_as_user_in_group(group_id(group), || open(path))?
    } else {
        run_in_group(group_id(group), || open(path))?
    }
}

/// Returns the group if it exists and this process can give the socket to it.
fn group_id(name: &str) -> Gid {
    let own = getegid();
    match Group::from_name(name) {
        Ok(Some(group)) if group.gid == own || can_change_groups() => group.gid,
        Ok(Some(_)) => {
            warn!(
                group = name,
                "without CAP_SETGID the local socket cannot be given to the group: its members cannot use it"
            );
            own
        }
        _ => own,
    }
}

fn replace(path: &Path) -> Result<UnixListener, SocketError> {
    if UnixStream::connect(path).is_ok() {
        return Err(SocketError::Taken(path.to_owned()));
    }
    let failed = |source| SocketError::Unix {
        path: path.to_owned(),
        source,
    };
    match fs::symlink_metadata(path) {
        Ok(found) if found.file_type().is_socket() => fs::remove_file(path).map_err(failed)?,
        Ok(_) => return Err(SocketError::NotASocket(path.to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(failed(error)),
    }
    let listener = with_socket_mode(|| UnixListener::bind(path)).map_err(failed)?;
    listener.set_nonblocking(true).map_err(failed)?;
    Ok(listener)
}

/// Creates a file with its final mode, because changing the mode later could affect another file at this
/// path.
fn with_socket_mode<T>(create: impl FnOnce() -> T) -> T {
    let mask = umask(SOCKET_UMASK);
    let created = create();
    umask(mask);
    created
}

/// Removes the local socket when it is dropped, so that it does not look like that of a crashed daemon.
#[derive(Debug)]
pub struct Unlink(PathBuf);

impl Unlink {
    /// Removes the socket at `path` when the result is dropped.
    #[must_use]
    pub fn on_drop(path: &Path) -> Self {
        Self(path.to_owned())
    }
}

impl Drop for Unlink {
    fn drop(&mut self) {
        // The file may already be gone.
        if let Err(error) = fs::remove_file(&self.0)
            && error.kind() != io::ErrorKind::NotFound
        {
            let path = self.0.display();
            info!(%path, %error, "could not remove the local socket; the next start does it");
        }
    }
}

/// Listens on an address. `setting` is the setting with the address, for errors.
///
/// # Errors
///
/// [`SocketError::Tcp`].
pub fn tcp(setting: &'static str, address: SocketAddr) -> Result<TcpListener, SocketError> {
    let bound = TcpListener::bind(address).and_then(|listener| {
        let backlog = Backlog::new(MAX_WAITING_PEERS)?;
        listen(&listener, backlog)?;
        listener.set_nonblocking(true)?;
        Ok(listener)
    });
    bound.map_err(|source| SocketError::Tcp {
        setting,
        address,
        source,
    })
}
