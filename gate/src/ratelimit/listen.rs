//! Ports, and a bounded number of connections on each.

use std::{
    fs, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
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

use super::Address;

/// Number of connections that the kernel holds until they are accepted.
const BACKLOG: u32 = 1_024;
/// The pause after a failed accept, usually because file descriptors are used up.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A connection of any kind.
pub(super) trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

pub(super) type Stream = Box<dyn Transport>;

/// The signal to close ports and connections.
#[derive(Clone)]
pub(super) struct Closing(pub watch::Receiver<bool>);

impl Closing {
    pub(super) async fn begun(mut self) {
        // A dropped sender closes them as well.
        let _ = self.0.wait_for(|is_closing| *is_closing).await;
    }
}

/// An open port or Unix socket.
pub(super) enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener, PathBuf),
}

impl Listener {
    /// Opens a port. As in Go, 0.0.0.0 includes IPv6 if the host has it.
    pub(super) async fn tcp(address: &Address) -> io::Result<Self> {
        let is_any = address.host.parse() == Ok(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        if is_any && let Ok(listener) = both_families(address.port) {
            return Ok(Self::Tcp(listener));
        }
        let listener = TcpListener::bind((address.host.as_str(), address.port)).await?;
        Ok(Self::Tcp(listener))
    }

    /// Opens a Unix socket. It replaces one that a killed server has left.
    pub(super) fn unix(path: &Path) -> io::Result<Self> {
        let is_socket = fs::metadata(path).is_ok_and(|found| found.file_type().is_socket());
        let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
        if is_socket && net::UnixStream::connect(path).is_err_and(is_refused) {
            fs::remove_file(path)?;
        }
        Ok(Self::Unix(UnixListener::bind(path)?, path.to_owned()))
    }

    /// Runs a task for each connection. Beyond `most` connections, new ones wait. After `closing` it
    /// closes the port, and returns when all tasks have ended.
    pub(super) async fn serve<F>(self, most: usize, closing: Closing, serve: impl Fn(Stream) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut connections = JoinSet::new();
        let closing = closing.begun();
        tokio::pin!(closing);
        loop {
            tokio::select! {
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
        if let Self::Unix(_, path) = self {
            // The next start removes it otherwise.
            let _ = fs::remove_file(path);
        }
    }
}

fn both_families(port: u16) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v6()?;
    setsockopt(&socket, Ipv6V6Only, &false)?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv6Addr::UNSPECIFIED, port).into())?;
    socket.listen(BACKLOG)
}
