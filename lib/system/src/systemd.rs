//! Messages to systemd, as in `sd_notify(3)`.

use std::{
    io,
    os::{
        linux::net::SocketAddrExt as _,
        unix::net::{SocketAddr, UnixDatagram},
    },
};

use tracing::warn;

/// The socket of the service manager, if one has started this process.
pub struct Systemd(pub Option<String>);

impl Systemd {
    /// The environment variable that names the socket.
    pub const VARIABLE: &str = "NOTIFY_SOCKET";

    /// Sends lines of the form `NAME=VALUE`.
    pub fn notify(&self, state: &str) {
        if let Some(socket) = &self.0
            && let Err(error) = send(socket, state)
        {
            warn!(socket, %error, "cannot notify systemd");
        }
    }
}

fn send(socket: &str, state: &str) -> io::Result<usize> {
    let address = match socket.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address)
}
