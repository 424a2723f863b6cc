//! The sockets that a plan asks for.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs as _},
    os::unix::net::UnixListener,
};

use tracing::warn;
use weir_serving::{SocketAddress, listen::Listener};

use super::{
    announcement::{Addresses, FirstCall, console_url},
    error::StartError,
    plan::Plan,
    sockets::{Socket, Sockets},
};
use crate::config::{PEERS_PORT, Port};

/// The open sockets, by purpose.
pub(super) struct Ports {
    pub addresses: Addresses,
    pub proxy: weir_proxy::Listeners,
    pub ratelimit: Option<Listener>,
    pub api_redis: Option<Listener>,
    pub api_http: Option<Listener>,
    pub admin: Option<Listener>,
    pub peers: Option<TcpListener>,
    /// Sockets from systemd that the gate file does not name.
    pub spare: Vec<Listener>,
}

impl Ports {
    pub(super) fn open(plan: &Plan, sockets: &mut Sockets) -> Result<Self, StartError> {
        let config = &plan.config;
        let mut all = |purpose, addresses: &[SocketAddr]| {
            let open = |address: &SocketAddr| tcp(sockets, purpose, *address);
            addresses.iter().map(open).collect::<Result<Vec<_>, _>>()
        };
        let (http, https) = (all("HTTP", &config.http)?, all("HTTPS", &config.https)?);
        let ratelimit = config.ratelimit.as_ref();
        let ratelimit = ratelimit.map(|service| sockets.open("Envoy", service.listen.clone()));
        let ratelimit = ratelimit.transpose()?;
        let mut open = |address| sockets.open("metrics", SocketAddress::Tcp(address));
        let admin = match config.admin {
            Port::Given(address) => Some(open(address)?),
            Port::Default(address) => open(address).inspect_err(|error| warn!("{error}")).ok(),
        };
        let [api_redis, api_http] = api(plan, sockets)?;
        let peers = peers(plan, sockets)?;
        let spare = sockets.close_unused()?;
        for Socket { address, .. } in &spare {
            warn!(%address, "the gate file does not name this socket from systemd; closing its connections");
        }
        let local = |all: &[TcpListener]| all.iter().flat_map(TcpListener::local_addr).collect();
        let shown = |socket: &Socket| socket.address.clone();
        let file = plan.requests.as_ref();
        Ok(Self {
            addresses: Addresses {
                http: local(&http),
                https: local(&https),
                ratelimit: ratelimit.as_ref().map(shown),
                api_redis: api_redis.as_ref().map(shown),
                api_http: api_http.as_ref().map(shown),
                admin: admin.as_ref().map(shown),
                console: admin
                    .as_ref()
                    .filter(|_| !plan.is_in_fleet())
                    .and_then(|socket| console_url(&socket.address, plan.admin_token.is_some())),
                first_call: file
                    .and_then(|file| FirstCall::new(file.content(), plan.token.is_some())),
            },
            proxy: weir_proxy::Listeners { http, https },
            ratelimit: ratelimit.map(listener).transpose()?,
            api_redis: api_redis.map(listener).transpose()?,
            api_http: api_http.map(listener).transpose()?,
            admin: admin.map(listener).transpose()?,
            peers,
            spare: spare.into_iter().map(listener).collect::<Result<_, _>>()?,
        })
    }
}

fn tcp(
    sockets: &mut Sockets,
    purpose: &'static str,
    address: SocketAddr,
) -> Result<TcpListener, StartError> {
    let socket = sockets.open(purpose, SocketAddress::Tcp(address))?;
    Ok(socket.descriptor.into())
}

/// Opens the sockets for applications: for Redis, and for HTTP.
fn api(plan: &Plan, sockets: &mut Sockets) -> Result<[Option<Socket>; 2], StartError> {
    let api = &plan.config.api;
    let mut open = |purpose, address: Option<_>| {
        address
            .map(|address| sockets.open_for_group(purpose, address))
            .transpose()
    };
    let redis = open(
        "applications (`redis` in [api] of the gate file)",
        api.redis.clone(),
    );
    let http = open(
        "applications (`http` in [api] of the gate file)",
        api.http.clone(),
    );
    // Gates on one host share the usual addresses, and a new action must not keep a gateway from starting.
    if plan.has_usual_api && plan.serves_http() {
        return Ok(
            [redis, http].map(|one| one.inspect_err(|error| warn!("{error}")).ok().flatten())
        );
    }
    Ok([redis?, http?])
}

/// Opens the port for other gates: the given one, else this gate's address among the members, else the
/// usual port on all addresses. In a fleet the counters open the default one, on the node's address.
fn peers(plan: &Plan, sockets: &mut Sockets) -> Result<Option<TcpListener>, StartError> {
    let counting = &plan.environment.counting;
    if plan.is_in_fleet() {
        let address = counting.listen.or_else(|| sockets.inherited_on(PEERS_PORT));
        return address.map_or(Ok(None), |address| sockets.open_for_fleet(address));
    } else if counting.peers.is_empty() {
        return Ok(None);
    }
    let mut candidates = Vec::from_iter(counting.listen);
    if candidates.is_empty() {
        let members = counting.peers.iter();
        candidates.extend(members.flat_map(|name| name.to_socket_addrs()).flatten());
        let first = counting
            .peers
            .first()
            .and_then(|name| name.rsplit_once(':'));
        let port = first.and_then(|(_, port)| port.parse().ok());
        let any = [Ipv6Addr::UNSPECIFIED.into(), Ipv4Addr::UNSPECIFIED.into()];
        candidates.extend(any.map(|any| SocketAddr::new(any, port.unwrap_or(PEERS_PORT))));
        candidates.sort_by_key(|address| !sockets.has(&SocketAddress::Tcp(*address)));
    }
    let mut opened = Ok(None);
    for address in candidates {
        opened = tcp(sockets, "other gates", address).map(Some);
        if opened.is_ok() {
            break;
        }
    }
    opened
}

/// Registers a socket with the runtime. A Unix socket keeps its file, for the next process.
fn listener(socket: Socket) -> io::Result<Listener> {
    Ok(match socket.address {
        SocketAddress::Tcp(_) => {
            let listener = TcpListener::from(socket.descriptor);
            listener.set_nonblocking(true)?;
            Listener::Tcp(listener.try_into()?)
        }
        SocketAddress::Unix(_) => {
            let listener = UnixListener::from(socket.descriptor);
            listener.set_nonblocking(true)?;
            Listener::Unix(listener.try_into()?, None)
        }
    })
}
