//! The list `endpoints` of a service, and advice for the spellings of other products.

use std::num::NonZeroU16;

use weir_model::requests::{ListedEndpoint, Location, Scheme, Version};

use crate::{
    Diagnostic, Value,
    requests::{language::MAX_LONG_LIST, web},
};

/// Longest path of a Unix socket: `sun_path` without the terminating zero.
const MAX_SOCKET_PATH_BYTES: usize = 107;

pub(super) fn read(value: &Value<'_>, version: Version) -> Option<Vec<ListedEndpoint>> {
    let list = value.not_empty("list URLs like \"http://192.0.2.7:8080\"")?;
    let listed = list.each(MAX_LONG_LIST, element)?;
    for (index, one) in listed.iter().enumerate() {
        if listed[..index]
            .iter()
            .any(|earlier| earlier.location == one.location)
        {
            value.error(Diagnostic::new(format!("{one} has two weights")).suggest("list it once"));
        }
    }
    if !version.defaults().balances_over_addresses
        && let [only] = &listed[..]
        && let Some(name) = only
            .location
            .host_name()
            .filter(|name| is_of_containers(name))
    {
        value.warning(
            Diagnostic::new(format!(
                "if \"{name}\" has several addresses, the first one gets all requests"
            ))
            .suggest("list each server in \"endpoints\", or write `version = 2`"),
        );
    }
    Some(listed)
}

/// Returns true for a name that Compose, Swarm, Kubernetes or Consul may give to all replicas of a service.
fn is_of_containers(name: &str) -> bool {
    let is_short = !name.contains('.') && name != "localhost";
    is_short
        || name
            .split('.')
            .any(|label| matches!(label, "tasks" | "svc" | "consul"))
}

fn element(value: &Value<'_>) -> Option<ListedEndpoint> {
    if value.is_string() {
        return Some(ListedEndpoint {
            location: url(value)?,
            weight: ListedEndpoint::DEFAULT_WEIGHT,
        });
    }
    if value.is_integer() {
        value.error(
            Diagnostic::new("an endpoint is a URL, not a number")
                .suggest(format!("write \"http://127.0.0.1:{}\"", value.written())),
        );
        return None;
    }
    let mut table = value.table()?;
    let location = table.required("url", "\"http://192.0.2.7:8080\"");
    let weight = table.optional_as("weight", |value| {
        value.integer(1..=u16::MAX.into())?.try_into().ok()
    });
    table.finish();
    Some(ListedEndpoint {
        location: url(&location?)?,
        weight: weight?.unwrap_or(ListedEndpoint::DEFAULT_WEIGHT),
    })
}

fn url(value: &Value<'_>) -> Option<Location> {
    value.parsed(|text| {
        let text = web::bounded(text)?;
        location(text).map_err(|error| advice(text).unwrap_or(error))
    })
}

/// Parses a URL without a path, `unix:/PATH` or `unix:///PATH`.
fn location(text: &str) -> Result<Location, Diagnostic> {
    if let Some((scheme, path)) = text.split_once(':')
        && scheme.eq_ignore_ascii_case("unix")
    {
        return socket(path.strip_prefix("//").unwrap_or(path));
    }
    match web::url(text)? {
        (endpoint, "" | "/") => Ok(Location::Network(endpoint)),
        (_, path) => {
            let server = text.strip_suffix(path).unwrap_or(text);
            let prefix = path
                .split(['?', '#'])
                .next()
                .unwrap_or_default()
                .trim_end_matches('/');
            Err(
                Diagnostic::new("this URL must not have a path").suggest(match prefix {
                    "" => format!("write \"{server}\""),
                    _ => format!(
                        "write \"{server}\", and `add_prefix = \"{}\"` in its routes",
                        prefix.escape_debug()
                    ),
                }),
            )
        }
    }
}

/// Parses the path of a socket. It has one spelling, so that a host can compare its directory.
fn socket(path: &str) -> Result<Location, Diagnostic> {
    // nginx writes a request's path after a colon, and options after a blank.
    let is_name = |name: &str| !matches!(name, "" | "." | "..") && !name.contains([':', ' ']);
    let is_plain = path
        .strip_prefix('/')
        .is_some_and(|names| names.split('/').all(is_name));
    if is_plain && path.len() <= MAX_SOCKET_PATH_BYTES {
        return Ok(Location::Socket(path.into()));
    }
    Err(web::is_not(path, "the absolute path of a socket").suggest(format!(
        "write it like \"unix:/run/app/http.sock\", with at most {MAX_SOCKET_PATH_BYTES} bytes, \
         and without \"..\", colons or blanks"
    )))
}

/// Returns the error for an invalid endpoint whose meaning is clear.
fn advice(text: &str) -> Option<Diagnostic> {
    // A text with `@` may contain a password, so it is not quoted.
    if text.contains('@') {
        return None;
    }
    let error = web::is_not(text, "a URL with http://, https://, h2c:// or unix:");
    if let Some((server, weight)) = text.split_once(" weight=") {
        let url = location(server).ok().or_else(|| meant(server));
        let url = url.or_else(|| location(&format!("http://{server}")).ok())?;
        let weight = weight
            .split([' ', ';'])
            .next()?
            .parse::<NonZeroU16>()
            .ok()?;
        return Some(error.suggest(format!("write {{ url = \"{url}\", weight = {weight} }}")));
    }
    if let Some(meant) = meant(text) {
        return Some(error.suggest(format!("write \"{meant}\"")));
    }
    let scheme = text.split_once("://")?.0.to_ascii_lowercase();
    Some(error.suggest(match scheme.as_str() {
        "fcgi" | "fastcgi" | "scgi" | "uwsgi" | "ajp" | "dubbo" | "tcp" | "tls" | "udp" => {
            "the gate forwards only HTTP; let the server listen for HTTP, and name that port"
        }
        "zookeeper" | "zk" | "lb" => "write \"registry\" in place of \"endpoints\"",
        _ if socket_path(text).is_some() && scheme != "unix" => {
            "write a socket like \"unix:/run/app/http.sock\"; the gate uses no TLS on it"
        }
        _ => return None,
    }))
}

/// Returns the location for the spelling of another product.
fn meant(text: &str) -> Option<Location> {
    let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
    let scheme = scheme.to_ascii_lowercase();
    if let Some(path) = socket_path(text) {
        let is_plain = matches!(
            &*scheme,
            "" | "unix" | "http" | "grpc" | "h2c" | "ws" | "http+unix"
        );
        let path = path
            .split([':', ' '])
            .next()?
            .replace("%2F", "/")
            .replace("%2f", "/");
        return socket(&format!("/{}", path.trim_matches('/')))
            .ok()
            .filter(|_| is_plain);
    }
    let scheme = match scheme.as_str() {
        "grpc" | "tri" => Scheme::H2c,
        "grpcs" | "wss" | "h2" => Scheme::Https,
        "ws" => Scheme::Http,
        _ => return None,
    };
    let (endpoint, _path) = web::url(&format!("{}://{rest}", scheme.name())).ok()?;
    Some(Location::Network(endpoint))
}

/// Returns the path in the forms of nginx (`http://unix:/PATH:`), Caddy (`unix//PATH`), HAProxy (`/PATH`) and
/// libraries (`http+unix://PATH`).
fn socket_path(text: &str) -> Option<&str> {
    let mut marks = ["unix:/", "unix//", "unix+h2c//"].into_iter();
    let marked = marks.find_map(|mark| Some(text.split_once(mark)?.1));
    marked.or_else(|| text.strip_prefix('/').filter(|path| !path.starts_with('/')))
}
