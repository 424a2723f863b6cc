//! Hosts and ports.

use std::net::{Ipv6Addr, SocketAddr};

use weir_language::{Diagnostic, host};

/// Maximum number of ZooKeeper servers.
const MAX_SERVERS: usize = 16;
/// ZooKeeper's default port.
const ZOOKEEPER_PORT: u16 = 2181;
/// The port for traffic between nodes in the examples of the documentation.
const GRPC_PORT: u16 = 7946;

/// Reads comma-separated servers, each with an optional port, and the path below which the fleet's znodes are.
/// With TLS, each server needs a name that a certificate can contain.
pub(super) fn servers(text: &str, has_tls: bool) -> Result<String, Diagnostic> {
    let (text, chroot) = match text.find('/') {
        Some(at) => text.split_at(at),
        None => (text, ""),
    };
    let is_path = |part: &str| {
        !part.is_empty() && !matches!(part, "." | "..") && !part.contains(is_unfit_for_paths)
    };
    if !chroot.is_empty() && !chroot.split('/').skip(1).all(is_path) {
        return Err(Diagnostic::new(format!(
            "\"{}\" is not a valid znode path",
            chroot.escape_debug()
        ))
        .suggest("write it like \"zk1:2181,zk2:2181/some/where\""));
    }
    let servers: Vec<&str> = text.split(',').map(str::trim).collect();
    if servers.len() > MAX_SERVERS {
        return Err(Diagnostic::new(format!(
            "{} servers, expected at most {MAX_SERVERS}",
            servers.len()
        ))
        .suggest("list some of them: each server can answer for all"));
    }
    let mut complete = Vec::with_capacity(servers.len());
    for server in servers {
        let is_bare_v6 = server.parse::<Ipv6Addr>().is_ok();
        let has_port = !is_bare_v6 && !server.ends_with(']') && server.contains(':');
        let server = match (has_port, is_bare_v6) {
            (true, _) => server.to_owned(),
            (false, true) => format!("[{server}]:{ZOOKEEPER_PORT}"),
            (false, false) => format!("{server}:{ZOOKEEPER_PORT}"),
        };
        let server = host::host_and_port(&server)?;
        let host = server.rsplit_once(':').map_or("", |(host, _)| host);
        if has_tls && !weir_tls::is_certifiable(host.trim_matches(['[', ']'])) {
            return Err(Diagnostic::new(format!(
                "`tls` needs a name that a certificate can contain, and \"{host}\" is not one"
            ))
            .suggest("write the server's DNS name or IP address; the last part of a name is not a number"));
        }
        complete.push(server);
    }
    Ok(complete.join(",") + chroot)
}

/// Returns true if ZooKeeper refuses a path with this character.
fn is_unfit_for_paths(character: char) -> bool {
    character.is_control() || matches!(character, '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..='\u{ffff}')
}

/// Reads an address and port of this host.
pub(super) fn socket_address(text: &str) -> Result<SocketAddr, Diagnostic> {
    host::socket_address(text, GRPC_PORT)
}

/// Reads a `host:port` that other hosts can connect to. The default port is that of `listen`.
pub(super) fn reachable(text: &str, listen: Option<SocketAddr>) -> Result<String, Diagnostic> {
    host::reachable(text, listen.map_or(GRPC_PORT, |listen| listen.port()))
}
