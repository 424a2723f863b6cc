//! The listening sockets of a process. They come from systemd, from the process before a reload, or are
//! new. Their addresses identify them.

use std::{
    fs::{self, Permissions},
    io,
    net::{SocketAddr, TcpListener},
    os::{
        fd::OwnedFd,
        unix::{
            fs::{MetadataExt as _, PermissionsExt as _},
            net::UnixListener,
        },
    },
};

use nix::unistd::{Uid, User};
use weir_counting::SharedPort;
use weir_serving::{
    SocketAddress,
    listen::{bind_tcp, bind_unix},
};

use super::error::StartError;

/// The mode of a Unix socket that its user and its group may open.
const USER_AND_GROUP: u32 = 0o660;

/// A listening socket.
pub(super) struct Socket {
    pub descriptor: OwnedFd,
    pub address: SocketAddress,
    /// True if systemd has opened it. The gate could not open it again.
    pub is_from_systemd: bool,
}

impl Socket {
    pub(super) fn new(descriptor: OwnedFd, is_from_systemd: bool) -> io::Result<Self> {
        let address = match TcpListener::from(descriptor.try_clone()?).local_addr() {
            Ok(address) => SocketAddress::Tcp(address),
            Err(_) => {
                let address = UnixListener::from(descriptor.try_clone()?).local_addr()?;
                SocketAddress::Unix(address.as_pathname().map(Into::into).unwrap_or_default())
            }
        };
        Ok(Self {
            descriptor,
            address,
            is_from_systemd,
        })
    }

    fn bind(address: &SocketAddress) -> io::Result<Self> {
        let descriptor = match address {
            SocketAddress::Tcp(address) => bind_tcp(*address)?.into_std()?.into(),
            SocketAddress::Unix(path) => bind_unix(path)?.into_std()?.into(),
        };
        Self::new(descriptor, false)
    }

    fn try_clone(&self) -> io::Result<Self> {
        Self::new(self.descriptor.try_clone()?, self.is_from_systemd)
    }

    fn serves(&self, wanted: &SocketAddress) -> bool {
        let (SocketAddress::Tcp(own), SocketAddress::Tcp(wanted)) = (&self.address, wanted) else {
            return self.address == *wanted;
        };
        // `ListenStream=80` stands for both families.
        let is_any = |address: &SocketAddr| self.is_from_systemd && address.ip().is_unspecified();
        (own.ip() == wanted.ip() || is_any(own) && is_any(wanted))
            && (own.port() == wanted.port() || wanted.port() == 0 && !self.is_from_systemd)
    }
}

/// All sockets. It keeps a copy of each one in use for the next reload, so ports close only after it is
/// dropped.
#[derive(Default)]
pub(super) struct Sockets {
    pub unused: Vec<Socket>,
    pub used: Vec<Socket>,
    /// The socket for the other gates of a fleet, unless it is from systemd. It is not among the used ones, since the
    /// counters open and close it.
    pub fleet_port: SharedPort,
    /// True if systemd has started the gate, and so can open ports for it.
    pub has_systemd: bool,
}

impl Sockets {
    /// Returns true if an inherited socket has this address.
    pub(super) fn has(&self, address: &SocketAddress) -> bool {
        self.unused.iter().any(|socket| socket.serves(address))
    }

    /// Returns the address of an inherited socket with this port.
    pub(super) fn inherited_on(&self, port: u16) -> Option<SocketAddr> {
        self.unused.iter().find_map(|socket| match socket.address {
            SocketAddress::Tcp(address) if address.port() == port => Some(address),
            _ => None,
        })
    }

    /// Opens the socket for the other gates of a fleet as [`Sockets::fleet_port`]. Returns one from systemd instead.
    pub(super) fn open_for_fleet(
        &mut self,
        address: SocketAddr,
    ) -> Result<Option<TcpListener>, StartError> {
        let socket = self.open("other gates", SocketAddress::Tcp(address))?;
        let listener = TcpListener::from(socket.descriptor);
        if socket.is_from_systemd {
            return Ok(Some(listener));
        }
        self.used.pop();
        self.fleet_port.send_replace(Some(listener.into()));
        Ok(None)
    }

    /// Returns the inherited socket with this address, or else a new one.
    pub(super) fn open(
        &mut self,
        purpose: &'static str,
        address: SocketAddress,
    ) -> Result<Socket, StartError> {
        let inherited = self.unused.iter().position(|one| one.serves(&address));
        let socket = match inherited {
            Some(index) => self.unused.remove(index),
            None => Socket::bind(&address).map_err(|source| StartError::Listen {
                purpose,
                advice: self
                    .overlap(&address)
                    .or_else(|| advice(&address, &source, self.has_systemd))
                    .unwrap_or_default(),
                address,
                source,
            })?,
        };
        self.used.push(socket.try_clone()?);
        Ok(socket)
    }

    /// Opens a socket like [`Sockets::open`]. A new Unix socket is for its user and its group, whatever the umask
    /// is. An inherited one keeps the mode that systemd or an operator has given it.
    pub(super) fn open_for_group(
        &mut self,
        purpose: &'static str,
        address: SocketAddress,
    ) -> Result<Socket, StartError> {
        let is_new = !self.has(&address);
        let socket = self.open(purpose, address)?;
        if is_new && let SocketAddress::Unix(path) = &socket.address {
            fs::set_permissions(path, Permissions::from_mode(USER_AND_GROUP))?;
        }
        Ok(socket)
    }

    /// Returns advice if an inherited socket has the same port on another address. Such a socket is never used
    /// instead, since more hosts may reach it than the gate file allows.
    fn overlap(&self, wanted: &SocketAddress) -> Option<String> {
        let port = wanted.port()?;
        let socket = self
            .unused
            .iter()
            .find(|one| one.address.port() == Some(port))?;
        let own = &socket.address;
        Some(if socket.is_from_systemd {
            format!(
                "; systemd has opened {own}, write the same address in the unit and in the gate file"
            )
        } else {
            format!("; the running gate listens on {own}, restart it to change the address")
        })
    }

    /// Closes the inherited sockets that nothing uses. Those from systemd stay open, and are returned.
    pub(super) fn close_unused(&mut self) -> io::Result<Vec<Socket>> {
        self.unused.retain(|socket| socket.is_from_systemd);
        let copies = self.unused.iter().map(Socket::try_clone).collect();
        self.used.append(&mut self.unused);
        copies
    }
}

fn advice(address: &SocketAddress, error: &io::Error, has_systemd: bool) -> Option<String> {
    match (address, error.kind()) {
        (SocketAddress::Tcp(_), io::ErrorKind::PermissionDenied) if !has_systemd => Some(format!(
            "; choose a port from 1024 on, or allow lower ones with `sudo setcap cap_net_bind_service=+ep {}`",
            std::env::current_exe().ok()?.display()
        )),
        (SocketAddress::Tcp(_), io::ErrorKind::PermissionDenied) => Some(
            "; choose a port from 1024 on, or list exactly this address in weir-gate.socket"
                .to_owned(),
        ),
        (SocketAddress::Tcp(_), io::ErrorKind::AddrInUse) => {
            Some("; another program has it, choose another port".to_owned())
        }
        (SocketAddress::Tcp(_), _) => None,
        (SocketAddress::Unix(path), _) => {
            let owner = Uid::from_raw(fs::metadata(path).ok()?.uid());
            let user = User::from_uid(owner).ok().flatten();
            let name = user.map_or_else(|| owner.to_string(), |user| user.name);
            Some(format!("; the file exists and belongs to the user {name}"))
        }
    }
}
