//! The list of servers: its addresses, and this server's place in it.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    num::NonZeroU16,
    time::Duration,
};

use futures::future::join_all;
use tokio::{
    net::{TcpListener, lookup_host},
    time::timeout,
};
use tracing::{info, warn};

use crate::settings::StartError;

/// Time limit for a name server's answer. After it the name keeps its last addresses.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of addresses of one name; further ones are ignored. There are no more partitions.
const MAX_ADDRESSES: usize = weir_gate_core::PARTITIONS;

/// The entries of the list.
pub(crate) struct Names(Vec<Name>);

struct Name {
    host: String,
    port: u16,
    addresses: Vec<SocketAddr>,
    has_failed: bool,
}

impl Names {
    pub(crate) fn parse(entries: &[String]) -> Result<Self, StartError> {
        let parse = |entry: &String| {
            Name::parse(entry.trim()).ok_or_else(|| StartError::Peer(entry.clone()))
        };
        entries
            .iter()
            .map(parse)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    pub(super) fn first_port(&self) -> u16 {
        self.0.first().map_or(0, |name| name.port)
    }

    /// Returns the present addresses of all entries, in the order of the list.
    pub(super) async fn resolve(&mut self) -> Vec<SocketAddr> {
        join_all(self.0.iter_mut().map(Name::resolve)).await;
        self.0
            .iter()
            .flat_map(|name| &name.addresses)
            .copied()
            .collect()
    }
}

impl Name {
    fn parse(entry: &str) -> Option<Self> {
        let (host, port) = entry.rsplit_once(':')?;
        let is_name_part = |letter: char| letter.is_ascii_alphanumeric() || "-._".contains(letter);
        let host = match entry.parse::<SocketAddr>() {
            Ok(address) => address.ip().to_string(),
            Err(_) if !host.is_empty() && host.chars().all(is_name_part) => host.to_owned(),
            Err(_) => return None,
        };
        Some(Self {
            host,
            port: port.parse::<NonZeroU16>().ok()?.get(),
            addresses: Vec::new(),
            has_failed: false,
        })
    }

    async fn resolve(&mut self) {
        let found = timeout(
            RESOLVE_TIMEOUT,
            lookup_host((self.host.as_str(), self.port)),
        )
        .await;
        let found = found.unwrap_or_else(|elapsed| Err(elapsed.into()));
        if let Err(error) = &found
            && !self.has_failed
        {
            warn!(host = self.host, %error, "cannot resolve the name of other servers; trying again");
        }
        self.has_failed = found.is_err();
        if let Ok(found) = found {
            self.addresses = one_family(found.collect());
        }
    }
}

/// Returns the IPv4 addresses if there are any: a server with addresses of both families is one server.
fn one_family(mut addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    if addresses.iter().any(SocketAddr::is_ipv4) {
        addresses.retain(SocketAddr::is_ipv4);
    }
    addresses.truncate(MAX_ADDRESSES);
    addresses
}

/// Opens the port for other servers: on the `chosen` address, or on the first free one of the list that
/// this host has. A server that is not in the list yet, such as a new pod, listens on all its addresses.
pub(super) async fn listen(
    chosen: Option<SocketAddr>,
    listed: &[SocketAddr],
    mut port: u16,
) -> Result<TcpListener, StartError> {
    if let Some(address) = chosen {
        return bind(address).await;
    }
    let spans_hosts = listed.iter().any(|address| !address.ip().is_loopback());
    let mut in_use = None;
    for &address in listed {
        // Many hosts resolve their own name to a loopback address, which no other host reaches.
        if spans_hosts && address.ip().is_loopback() {
            port = address.port();
            continue;
        }
        match bind(address).await {
            Ok(listener) => return Ok(listener),
            Err(error) if is_in_use(&error) => in_use = Some(error),
            Err(_) => {}
        }
    }
    if let Some(error) = in_use {
        return Err(error);
    }
    match bind((Ipv6Addr::UNSPECIFIED, port).into()).await {
        Ok(listener) => Ok(listener),
        Err(_) => bind((Ipv4Addr::UNSPECIFIED, port).into()).await,
    }
}

async fn bind(address: SocketAddr) -> Result<TcpListener, StartError> {
    let listener = TcpListener::bind(address).await;
    let listener = listener.map_err(|source| StartError::Listen { address, source })?;
    info!(%address, "listening for other servers");
    Ok(listener)
}

fn is_in_use(error: &StartError) -> bool {
    matches!(error, StartError::Listen { source, .. } if source.kind() == io::ErrorKind::AddrInUse)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_a_host_and_a_port() {
        let parsed = |entry| Name::parse(entry).map(|name| (name.host, name.port));
        for (entry, host) in [
            ("weir-peers:7947", "weir-peers"),
            ("127.0.0.2:7947", "127.0.0.2"),
            ("[::1]:7947", "::1"),
        ] {
            assert_eq!(parsed(entry), Some((host.to_owned(), 7947)));
        }
        for entry in [
            "",
            "weir",
            "weir:",
            ":7947",
            "weir:0",
            "weir:65536",
            "::1",
            "http://weir:7947",
            "a b:1",
        ] {
            assert_eq!(parsed(entry), None, "{entry}");
        }
    }

    #[test]
    fn a_name_stands_for_addresses_of_one_family() {
        let [v4, other, v6] =
            ["127.0.0.1:1", "127.0.0.2:1", "[::1]:1"].map(|text| text.parse().unwrap());
        assert_eq!(one_family(vec![v6, v4, other]), [v4, other]);
        assert_eq!(one_family(vec![v6]), [v6]);
    }

    #[tokio::test]
    async fn names_are_resolved_in_the_order_of_the_list() {
        let mut names = Names::parse(&["127.0.0.2:2", " localhost:1"].map(String::from)).unwrap();
        let found: Vec<_> = names
            .resolve()
            .await
            .iter()
            .map(SocketAddr::to_string)
            .collect();
        assert_eq!(found[..2], ["127.0.0.2:2", "127.0.0.1:1"]);
    }

    #[tokio::test]
    async fn a_server_takes_the_first_free_address_of_the_list() {
        let taken = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let taken = taken.local_addr().unwrap();
        let free = "127.0.0.2:0".parse().unwrap();
        let listener = listen(None, &[taken, free], 0).await.unwrap();
        assert_eq!(listener.local_addr().unwrap().ip(), free.ip());
        assert!(is_in_use(&listen(None, &[taken], 0).await.unwrap_err()));
        let unlisted = listen(None, &[], 0).await.unwrap();
        assert!(unlisted.local_addr().unwrap().ip().is_unspecified());
    }
}
