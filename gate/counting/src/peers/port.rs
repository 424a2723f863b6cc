//! The port of a gate in a fleet. Its default address, and the permission to open it, come from the node.

use std::{
    future::pending,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use tokio::{net::lookup_host, sync::watch};
use tracing::{error, info};
use weir_proto::gate::v1::Host;
use weir_serving::listen::bind_tcp;

use super::link::Links;
use crate::{
    issued::Issued,
    protection::Protection,
    settings::{FleetSettings, Settings, SharedPort, StartError},
};

/// The port on which gates of a fleet listen for each other by default.
const DEFAULT_PORT: u16 = 7947;

/// The reason why a gate takes no part in its fleet.
pub(crate) const UNPROTECTED: &str = "it has no certificate for the other gates, so their port stays closed; \
    give weir-node this release and the fleet's secret (`weir secret new`), or add [peers.tls] to the gate file; \
    during an upgrade, set WEIR_INSECURE=true";

/// The reason why other gates cannot reach this one.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PortError {
    #[error("{UNPROTECTED}")]
    Unprotected,
    #[error("{0} has no address; set `[peers] advertise`")]
    Name(String),
    #[error("another process has replaced this one")]
    Replaced,
    #[error(transparent)]
    Listen(StartError),
}

/// See the [module](self).
pub(crate) struct FleetPort {
    socket: SharedPort,
    /// True if the socket could not be opened again, so that it stays open even while it is not served.
    is_fixed: bool,
    listen: Option<SocketAddr>,
    advertise: Option<String>,
    issued: Issued,
    /// Receives true while the port stays closed for lack of a certificate.
    pub(crate) is_unprotected: Arc<AtomicBool>,
}

impl FleetPort {
    pub(crate) fn new(settings: &Settings, fleet: &FleetSettings, issued: Issued) -> Self {
        let fixed = settings.listener.clone();
        Self {
            is_fixed: fixed.is_some(),
            socket: fixed.map_or_else(|| fleet.port.clone(), |one| SharedPort::new(Some(one))),
            listen: settings.listen,
            advertise: fleet.advertise.clone(),
            issued,
            is_unprotected: Arc::default(),
        }
    }

    /// Returns the present socket, and its changes, for [`serve`].
    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Arc<TcpListener>>> {
        self.socket.subscribe()
    }

    /// Takes the certificate from a message of the node, and opens, moves or closes the port. Returns the address at
    /// which other gates reach it.
    pub(crate) async fn follow(&mut self, host: &Host) -> Result<SocketAddr, PortError> {
        self.issued.follow(host);
        let address = self.place(host).await;
        let is_unprotected = matches!(address, Err(PortError::Unprotected));
        self.is_unprotected.store(is_unprotected, Relaxed);
        address
    }

    async fn place(&self, host: &Host) -> Result<SocketAddr, PortError> {
        let chosen = match self.listen {
            Some(listen) => Some(self.open(&[self.address().unwrap_or(listen)])?),
            None if self.is_fixed => Some(self.open(self.address().as_slice())?),
            None => None,
        };
        let name = match (&self.advertise, chosen) {
            (Some(name), _) => name.clone(),
            (None, Some(own)) if !own.ip().is_unspecified() => return Ok(own),
            (None, _) => {
                let (name, _) = host.advertise.rsplit_once(':').unwrap_or_default();
                format!("{name}:{}", chosen.map_or(DEFAULT_PORT, |own| own.port()))
            }
        };
        let found = Vec::from_iter(lookup_host(&name).await.into_iter().flatten());
        if found.is_empty() {
            return Err(PortError::Name(name));
        }
        let listening = chosen.map_or_else(|| self.open(&defaults(&found, host)), Ok)?;
        let is_own = |address: &&SocketAddr| address.ip() == listening.ip();
        // A socket for IPv4 cannot be reached over IPv6.
        let is_reachable = |address: &&SocketAddr| address.is_ipv4() || listening.is_ipv6();
        let advertised = (found.iter().find(is_own)).or_else(|| found.iter().find(is_reachable));
        advertised.copied().ok_or(PortError::Name(name))
    }

    /// Keeps the present socket if it serves one of these addresses, or else opens the first one that this host has.
    fn open(&self, addresses: &[SocketAddr]) -> Result<SocketAddr, PortError> {
        let allows = |address| self.issued.subscribe().borrow().allows(address);
        // A socket on all addresses cannot be narrowed while an earlier process shares it.
        if let Some(own) = self
            .address()
            .filter(|own| own.ip().is_unspecified() || addresses.contains(own))
        {
            return allows(own).then_some(own).ok_or_else(|| self.close());
        }
        if self.socket.is_closed() {
            return Err(PortError::Replaced);
        }
        let mut failure = PortError::Unprotected;
        for &address in addresses {
            if !allows(address) {
                return Err(self.close());
            }
            let bound = bind_tcp(address).and_then(|one| Ok((one.local_addr()?, one.into_std()?)));
            let source = match bound {
                Ok((address, socket)) => {
                    info!(%address, "listening for other gates");
                    self.socket.send_replace(Some(Arc::new(socket)));
                    return Ok(address);
                }
                Err(source) => source,
            };
            let is_taken = source.kind() == io::ErrorKind::AddrInUse;
            failure = PortError::Listen(StartError::Listen { address, source });
            if is_taken {
                break;
            }
        }
        Err(failure)
    }

    fn address(&self) -> Option<SocketAddr> {
        self.socket.borrow().as_ref()?.local_addr().ok()
    }

    fn close(&self) -> PortError {
        if !self.is_fixed {
            self.socket.send_if_modified(|one| one.take().is_some());
        }
        PortError::Unprotected
    }
}

/// Returns the addresses for a gate that names none: those which it advertises, then the one on which its node listens,
/// as behind a NAT, and then all, as in a container with a network of its own.
fn defaults(advertised: &[SocketAddr], host: &Host) -> Vec<SocketAddr> {
    let of_node = host.listen.parse::<SocketAddr>().ok();
    let all: [IpAddr; 2] = [Ipv6Addr::UNSPECIFIED.into(), Ipv4Addr::UNSPECIFIED.into()];
    let specific = advertised
        .iter()
        .copied()
        .chain(of_node)
        .map(|one| one.ip());
    specific
        .chain(all)
        .map(|ip| (ip, DEFAULT_PORT).into())
        .collect()
}

/// Accepts links on the present socket, under the present protection.
pub(crate) async fn serve(
    links: Links,
    mut sockets: watch::Receiver<Option<Arc<TcpListener>>>,
    mut protections: watch::Receiver<Protection>,
) {
    loop {
        let socket = sockets.borrow_and_update().clone();
        let protection = protections.borrow_and_update().clone();
        let serving = async {
            let is_allowed = |one: &Arc<TcpListener>| {
                (one.local_addr()).is_ok_and(|address| protection.allows(address))
            };
            match socket.filter(is_allowed).map(|one| register(&one)) {
                Some(Ok(listener)) => links.clone().serve(listener, protection).await,
                Some(Err(error)) => error!(%error, "cannot use the port for other gates"),
                None => {}
            }
            pending().await
        };
        let changed = tokio::select! {
            changed = sockets.changed() => changed,
            changed = protections.changed() => changed,
            never = serving => never,
        };
        if changed.is_err() {
            return;
        }
    }
}

/// Registers a copy of a socket with the runtime.
pub(crate) fn register(shared: &TcpListener) -> io::Result<tokio::net::TcpListener> {
    shared.set_nonblocking(true)?;
    shared.try_clone()?.try_into()
}
