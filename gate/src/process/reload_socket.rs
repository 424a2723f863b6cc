//! The socket on which `systemctl reload` asks for a reload and receives its result, which a signal cannot carry.
//!
//! The client sends [`REQUEST`]. The gate responds with [`DONE`] or with the error, and closes the connection.
//! The two processes may be different versions, so these forms must stay.

use std::{
    collections::BTreeMap,
    io::{self, Read as _, Write as _},
    os::unix::net,
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{UnixListener, UnixStream},
    time::{sleep, timeout},
};
use tracing::warn;
use weir_serving::SocketAddress;

use super::sockets::Sockets;

const REQUEST: u8 = b'r';
const DONE: &str = "done";
/// Time limit for the request of a connection. Then it is closed.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before another attempt to connect or to accept.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Returns the socket's path if the variables are those of a unit with `StateDirectory=`.
pub(super) fn path(variables: &BTreeMap<String, String>) -> Option<PathBuf> {
    let first = variables.get("STATE_DIRECTORY")?.split(':').next()?;
    Some(Path::new(first).join("reload.sock"))
}

/// The gate's end of the socket.
pub(super) struct ReloadSocket(Option<UnixListener>);

impl ReloadSocket {
    /// Opens or inherits the socket. A gate without one still reloads on SIGHUP.
    pub(super) fn open(path: Option<PathBuf>, sockets: &mut Sockets) -> Self {
        let mut open = |path| -> Result<_, super::StartError> {
            let socket = sockets.open("reloads", SocketAddress::Unix(path))?;
            Ok(net::UnixListener::from(socket.descriptor).try_into()?)
        };
        Self(path.and_then(|path| open(path).inspect_err(|error| warn!("{error}")).ok()))
    }

    /// Waits for a client that asks for a reload.
    pub(super) async fn next(&self) -> ReloadRequest {
        let Some(listener) = &self.0 else {
            return std::future::pending().await;
        };
        loop {
            // A starting gate connects without a request, to find out whether the socket is in use.
            if let Ok((mut stream, _)) = listener.accept().await
                && let Ok(Ok(REQUEST)) = timeout(REQUEST_TIMEOUT, stream.read_u8()).await
            {
                return ReloadRequest(stream);
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// A client that waits for the result of a reload.
pub(super) struct ReloadRequest(UnixStream);

impl ReloadRequest {
    pub(super) async fn respond(mut self, error: Option<&io::Error>) {
        let response = error.map_or_else(|| DONE.to_owned(), ToString::to_string);
        // This fails if the client has left.
        let _ = self.0.write_all(response.as_bytes()).await;
    }
}

/// Reloads the gate of the unit that has set these variables, and returns when the new process serves.
///
/// # Errors
///
/// If the old process goes on, or there is none.
pub fn request_reload(variables: &BTreeMap<String, String>) -> io::Result<()> {
    let Some(path) = path(variables).filter(|_| variables.contains_key("MAINPID")) else {
        return Err(io::Error::other(
            "--reload is for ExecReload= in a unit with StateDirectory=; \
             run `systemctl reload weir-gate`, or send SIGHUP",
        ));
    };
    let mut stream = net::UnixStream::connect(&path).map_err(|error| {
        io::Error::other(format!(
            "cannot connect to {}: {error}; send SIGHUP to the gate, or restart it",
            path.display()
        ))
    })?;
    let mut response = String::new();
    // An error leaves the response empty.
    let _ = (stream.write_all(&[REQUEST])).and_then(|()| stream.read_to_string(&mut response));
    match response.as_str() {
        DONE => Ok(()),
        "" => Err(io::Error::other("the gate has ended during the reload")),
        error => Err(io::Error::other(format!(
            "{error}; the old process goes on"
        ))),
    }
}
