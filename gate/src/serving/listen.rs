//! Ports, and a bounded number of connections on each.

use std::{
    fs, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    os::unix::{fs::FileTypeExt as _, net},
    path::{Path, PathBuf},
    time::Duration,
};

use nix::sys::socket::{setsockopt, sockopt::Ipv6V6Only};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpSocket, UnixListener},
    sync::watch,
    task::JoinSet,
    time::sleep,
};
use tracing::warn;

/// Number of connections that the kernel holds until they are accepted.
const BACKLOG: u32 = 4_096;
/// The pause after a failed accept, usually because file descriptors are used up.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A connection of any kind.
pub(crate) trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

pub(crate) type Stream = Box<dyn Transport>;

/// The signal to close ports and connections.
#[derive(Clone)]
pub(crate) struct Closing(pub watch::Receiver<bool>);

impl Closing {
    pub(crate) fn has_begun(&self) -> bool {
        *self.0.borrow()
    }

    pub(crate) async fn begun(mut self) {
        // A dropped sender closes them as well.
        let _ = self.0.wait_for(|is_closing| *is_closing).await;
    }
}

/// An open port or Unix socket.
pub(crate) enum Listener {
    Tcp(TcpListener),
    /// With a path, the socket is removed when it closes.
    Unix(UnixListener, Option<PathBuf>),
}

impl Listener {
    /// Opens a port. As in Go, 0.0.0.0 includes IPv6 if the host has it.
    pub(crate) async fn tcp(host: &str, port: u16) -> io::Result<Self> {
        let is_any = host.parse() == Ok(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        if is_any && let Ok(listener) = bind_tcp((Ipv6Addr::UNSPECIFIED, port).into()) {
            return Ok(Self::Tcp(listener));
        }
        Ok(Self::Tcp(TcpListener::bind((host, port)).await?))
    }

    /// Opens a Unix socket.
    pub(crate) fn unix(path: &Path) -> io::Result<Self> {
        Ok(Self::Unix(bind_unix(path)?, Some(path.to_owned())))
    }

    /// Runs a task for each connection. Beyond `most` connections, new ones wait. After `closing` it
    /// closes the port, and returns when all tasks have ended.
    pub(crate) async fn serve<F>(self, most: usize, closing: Closing, serve: impl Fn(Stream) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut connections = JoinSet::new();
        let closing = closing.begun();
        tokio::pin!(closing);
        loop {
            tokio::select! {
                // Connections that arrive after the signal belong to the next process.
                biased;
                () = &mut closing => break,
                Some(_) = connections.join_next() => {}
                accepted = self.accept(), if connections.len() < most => match accepted {
                    Ok(stream) => drop(connections.spawn(serve(stream))),
                    Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(error) => {
                        warn!(%error, "cannot accept a connection");
                        sleep(ACCEPT_RETRY_PAUSE).await;
                    }
                },
            }
        }
        drop(self);
        while connections.join_next().await.is_some() {}
    }

    async fn accept(&self) -> io::Result<Stream> {
        match self {
            Self::Tcp(listener) => {
                let (stream, _) = listener.accept().await?;
                // This fails only if the connection has ended, which its task finds out.
                let _ = stream.set_nodelay(true);
                Ok(Box::new(stream))
            }
            Self::Unix(listener, _) => Ok(Box::new(listener.accept().await?.0)),
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Self::Unix(_, Some(path)) = self {
            // The next start removes it otherwise.
            let _ = fs::remove_file(path);
        }
    }
}

/// Opens a port. `[::]` includes IPv4.
pub(crate) fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        let socket = TcpSocket::new_v6()?;
        setsockopt(&socket, Ipv6V6Only, &false)?;
        socket
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Opens a Unix socket. It replaces one that an ended server has left.
pub(crate) fn bind_unix(path: &Path) -> io::Result<UnixListener> {
    let is_socket = fs::metadata(path).is_ok_and(|found| found.file_type().is_socket());
    let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
    if is_socket && net::UnixStream::connect(path).is_err_and(is_refused) {
        fs::remove_file(path)?;
    }
    UnixListener::bind(path)
}
