//! Ports, and a bounded number of connections on each.

use std::{
    fs, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    os::fd::{AsFd, OwnedFd},
    os::unix::{fs::FileTypeExt as _, net},
    path::{Path, PathBuf},
    pin::pin,
    time::Duration,
};

use futures::{StreamExt as _, stream};
use nix::sys::socket::{
    setsockopt,
    sockopt::{Ipv6V6Only, KeepAlive, TcpKeepIdle, TcpKeepInterval},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream},
    sync::watch,
    task::JoinSet,
    time::sleep,
};
use tracing::warn;

use crate::SocketAddress;

/// Number of connections that the kernel holds until they are accepted.
const BACKLOG: u32 = 4_096;
/// The pause after a failed accept, usually because file descriptors are used up.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The silence after which the kernel probes a client, if a port asks for that.
const KEEP_ALIVE_IDLE_SECONDS: u32 = 60;
/// The time between two probes. By default the kernel closes the connection after nine.
const KEEP_ALIVE_INTERVAL_SECONDS: u32 = 10;

/// A connection of any kind.
pub trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

/// An accepted connection, with or without TLS.
pub type Stream = Box<dyn Transport>;

/// A connection without a layer such as TLS, which another process can therefore continue.
pub trait BareTransport: Transport + AsFd {}

impl<T: Transport + AsFd> BareTransport for T {}

/// An accepted connection without TLS, whose descriptor can be passed on.
pub type BareStream = Box<dyn BareTransport>;

/// The signal to close ports and connections.
#[derive(Clone)]
pub struct Closing(pub watch::Receiver<bool>);

impl Closing {
    /// Returns true once the ports are closing.
    pub fn has_begun(&self) -> bool {
        *self.0.borrow()
    }

    /// Waits until the ports are closing.
    pub async fn begun(mut self) {
        // A dropped sender closes them as well.
        let _ = self.0.wait_for(|is_closing| *is_closing).await;
    }
}

/// An open port or Unix socket.
pub enum Listener {
    /// A port.
    Tcp(TcpListener),
    /// With a path, the socket is removed when it closes.
    Unix(UnixListener, Option<PathBuf>),
}

impl Listener {
    /// Opens a port. As in Go, 0.0.0.0 includes IPv6 if the host has it.
    pub async fn tcp(host: &str, port: u16) -> io::Result<Self> {
        let is_any = host.parse() == Ok(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        if is_any && let Ok(listener) = bind_tcp((Ipv6Addr::UNSPECIFIED, port).into()) {
            return Ok(Self::Tcp(listener));
        }
        Ok(Self::Tcp(TcpListener::bind((host, port)).await?))
    }

    /// Opens a Unix socket.
    pub fn unix(path: &Path) -> io::Result<Self> {
        Ok(Self::Unix(bind_unix(path)?, Some(path.to_owned())))
    }

    /// Makes the kernel close the connections of hosts that have vanished. They inherit the port's options.
    pub fn keep_alive(&self) {
        let Self::Tcp(port) = self else { return };
        let set = setsockopt(port, TcpKeepIdle, &KEEP_ALIVE_IDLE_SECONDS)
            .and_then(|()| setsockopt(port, TcpKeepInterval, &KEEP_ALIVE_INTERVAL_SECONDS))
            .and_then(|()| setsockopt(port, KeepAlive, &true));
        if let Err(error) = set {
            warn!(%error, "cannot turn on TCP keepalive");
        }
    }

    /// Runs a task for each connection. Beyond `most` connections, new ones wait. After `closing` it
    /// closes the port, and returns when all tasks have ended.
    pub async fn serve<F>(self, most: usize, closing: Closing, serve: impl Fn(Stream) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.serve_with(stream::empty(), most, closing, move |stream| serve(stream))
            .await;
    }

    /// Serves like [`Listener::serve`], and also runs the tasks of `inherited` connections within the same bound.
    pub async fn serve_with<F: Future<Output = ()> + Send + 'static>(
        self,
        inherited: impl stream::Stream<Item = F>,
        most: usize,
        closing: Closing,
        serve: impl Fn(BareStream) -> F,
    ) {
        let mut inherited = pin!(inherited.fuse());
        let mut connections = JoinSet::new();
        let closing = closing.begun();
        tokio::pin!(closing);
        loop {
            tokio::select! {
                // Connections that arrive after the signal belong to the next process.
                biased;
                () = &mut closing => break,
                Some(_) = connections.join_next() => {}
                Some(task) = inherited.next(), if connections.len() < most => drop(connections.spawn(task)),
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
        // If reloads overlap, connections still arrive, and their tasks only pass them on.
        while let Some(task) = inherited.next().await {
            task.await;
        }
        while connections.join_next().await.is_some() {}
    }

    async fn accept(&self) -> io::Result<BareStream> {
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

/// Registers a connection that another process has accepted on this address.
pub fn register(socket: OwnedFd, address: &SocketAddress) -> io::Result<BareStream> {
    Ok(match address {
        SocketAddress::Tcp(_) => Box::new(TcpStream::from_std(socket.into())?),
        SocketAddress::Unix(_) => Box::new(UnixStream::from_std(socket.into())?),
    })
}

/// Opens a port. `[::]` includes IPv4.
pub fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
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
pub fn bind_unix(path: &Path) -> io::Result<UnixListener> {
    let is_socket = fs::metadata(path).is_ok_and(|found| found.file_type().is_socket());
    let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
    if is_socket && net::UnixStream::connect(path).is_err_and(is_refused) {
        fs::remove_file(path)?;
    }
    UnixListener::bind(path)
}
