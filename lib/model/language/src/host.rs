//! Values in the files of a host's daemons: addresses and paths.

use std::{
    net::{IpAddr, Ipv6Addr, SocketAddr},
    path::PathBuf,
};

pub use crate::network::{prefix, prefix_with_advice};
use crate::{document::Value, problem::Diagnostic};

/// Reads an address and port of this host. Suggestions show the `usual` port.
///
/// # Errors
///
/// If the text has another form.
pub fn socket_address(text: &str, usual: u16) -> Result<SocketAddr, Diagnostic> {
    text.trim().parse().map_err(|_| {
        let diagnostic = Diagnostic::new(format!(
            "\"{}\" is not an address and port",
            text.escape_debug()
        ));
        diagnostic.suggest(match text.trim().parse::<IpAddr>() {
            Ok(address) => format!("add a port, like \"{}\"", SocketAddr::new(address, usual)),
            Err(_) => format!("write it like \"192.0.2.1:{usual}\" or \"[2001:db8::1]:{usual}\""),
        })
    })
}

/// Reads a `host:port` that other hosts can connect to. `port` is the default.
///
/// # Errors
///
/// If the text has another form.
pub fn reachable(text: &str, port: u16) -> Result<String, Diagnostic> {
    let text = text.trim();
    let bare = text.trim_start_matches('[').trim_end_matches(']');
    // Some templates append the port to an IPv6 address without brackets, and the result is a valid address as
    // well.
    let without_port = text.strip_suffix(&format!(":{port}"));
    let without_port = without_port.filter(|address| address.parse::<Ipv6Addr>().is_ok());
    let complete = match (bare.parse::<IpAddr>(), without_port) {
        (Ok(_), Some(address)) => {
            return Err(Diagnostic::new(format!(
                "\"{text}\" can be an address alone, or an address with a port"
            ))
            .suggest(format!(
                "write \"[{address}]:{port}\" or \"[{text}]:{port}\""
            )));
        }
        (Ok(address), None) => SocketAddr::new(address, port).to_string(),
        (Err(_), _) if text.contains(':') => text.to_owned(),
        (Err(_), _) => format!("{text}:{port}"),
    };
    let address = host_and_port(&complete)?;
    let unspecified = |address: SocketAddr| address.ip().is_unspecified();
    if address.parse().is_ok_and(unspecified) {
        return Err(Diagnostic::new(format!(
            "\"{text}\" stands for every address, so other nodes cannot connect to it"
        ))
        .suggest("write the address at which other nodes reach this one"));
    }
    Ok(address)
}

/// Reads `host:port`, `address:port` or `[address]:port` with a port other than 0.
///
/// # Errors
///
/// If the text has another form.
pub fn host_and_port(text: &str) -> Result<String, Diagnostic> {
    let good = text.rsplit_once(':').is_some_and(|(host, port)| {
        let is_name = |host: &str| {
            let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
            !host.is_empty() && host.bytes().all(allowed)
        };
        let is_v6 = |host: &str| {
            host.strip_prefix('[')
                .and_then(|host| host.strip_suffix(']'))
                .is_some_and(|host| host.parse::<Ipv6Addr>().is_ok())
        };
        (is_name(host) || is_v6(host)) && port.parse::<u16>().is_ok_and(|port| port != 0)
    });
    if good {
        return Ok(text.to_owned());
    }
    Err(Diagnostic::new(format!(
        "\"{}\" is not a host and port",
        text.escape_debug()
    ))
    .suggest("write it like \"zk1:2181\", \"192.0.2.1:2181\" or \"[2001:db8::1]:2181\""))
}

/// Reads an absolute path.
#[must_use]
pub fn absolute_path(value: Value<'_>) -> Option<PathBuf> {
    value.parsed(|text| {
        if text.starts_with('/') {
            return Ok(PathBuf::from(text));
        }
        let found = text.escape_debug();
        let diagnostic = Diagnostic::new(format!("\"{found}\" is not an absolute path"));
        Err(diagnostic.suggest("begin it with /"))
    })
}
