//! One of the `nodes` of a region.

use std::net::SocketAddr;

use weir_model::regions::MAX_ADDRESS_BYTES;

use crate::{Diagnostic, host};

/// The port that suggestions show: the default of `[grpc]` in a node file.
const USUAL_PORT: u16 = 7946;

/// Reads `host:port`. Returns one spelling for each address, so that repetitions can be found.
pub(super) fn read(text: &str) -> Result<String, Diagnostic> {
    let text = text.trim();
    if text.len() > MAX_ADDRESS_BYTES {
        return Err(Diagnostic::new(format!(
            "the address has {} bytes, expected at most {MAX_ADDRESS_BYTES}",
            text.len()
        )));
    }
    let address = plain(text).ok_or_else(|| mistake(text))?;
    host::reachable(&address, USUAL_PORT)
}

fn plain(text: &str) -> Option<String> {
    host::host_and_port(text).ok()?;
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Some(SocketAddr::new(address.ip().to_canonical(), address.port()).to_string());
    }
    let (name, port) = text.rsplit_once(':')?;
    let mut labels = name.strip_suffix('.').unwrap_or(name).rsplit('.');
    // A name that ends in a number is a wrong address, such as 192.0.2.256.
    let is_name = !labels.next()?.bytes().all(|byte| byte.is_ascii_digit())
        && labels.all(|label| !label.is_empty());
    (is_name && !port.starts_with(['+', '0'])).then(|| text.to_ascii_lowercase())
}

fn mistake(text: &str) -> Diagnostic {
    let examples = || {
        format!(
            "write it like \"eu.example.net:{USUAL_PORT}\", \"192.0.2.1:{USUAL_PORT}\" or \"[2001:db8::1]:{USUAL_PORT}\""
        )
    };
    // A text with `@` may contain a password, so it is not quoted.
    if text.contains('@') {
        return Diagnostic::new("the address has a user name, expected only a host and port")
            .suggest(examples());
    }
    let (fault, meant) = if let Some((_, rest)) = text.split_once("://") {
        let server = rest.trim_start_matches('/').split(['/', '?', '#']).next();
        (
            "is a URL, expected a host and port",
            server.and_then(with_port),
        )
    } else if let Some(meant) = with_brackets(text) {
        ("needs brackets around the address", Some(meant))
    } else if let Some(meant) = with_port(text) {
        ("has no port", Some(meant))
    } else {
        ("is not a host and port", None)
    };
    Diagnostic::new(format!("\"{}\" {fault}", text.escape_debug())).suggest(match meant {
        Some(meant) => format!("write \"{meant}\""),
        None if text.contains([',', ';']) => "write each node as a string of its own".to_owned(),
        None => examples(),
    })
}

/// Corrects an IPv6 address to which a template has appended the port.
fn with_brackets(text: &str) -> Option<String> {
    let address = text.strip_suffix(&format!(":{USUAL_PORT}"))?;
    plain(&format!("[{address}]:{USUAL_PORT}"))
}

fn with_port(text: &str) -> Option<String> {
    plain(&host::reachable(text, USUAL_PORT).ok()?)
}
