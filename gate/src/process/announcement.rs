//! The lines that a gate prints when it begins to serve.

use std::{
    collections::BTreeMap,
    fmt,
    net::{Ipv4Addr, SocketAddr},
};

use serde::Serialize;
use weir_model::requests::{Allowance, Per, Requests};
use weir_serving::SocketAddress;

use crate::console::FIRST_PAGE;

/// The addresses on which a gate listens. As text, they end with a command for a first call.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Addresses {
    /// For HTTP.
    pub http: Vec<SocketAddr>,
    /// For HTTPS.
    pub https: Vec<SocketAddr>,
    /// For Envoy's rate limit service.
    pub ratelimit: Option<SocketAddress>,
    /// For applications with a client of Redis.
    pub api_redis: Option<SocketAddress>,
    /// For applications with a client of HTTP.
    pub api_http: Option<SocketAddress>,
    /// For metrics and health.
    pub admin: Option<SocketAddress>,
    /// The URL of the console, if the gate has no node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub console: Option<String>,
    #[serde(skip)]
    pub(super) first_call: Option<FirstCall>,
}

impl fmt::Display for Addresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for at in &self.http {
            writeln!(f, "listening on http://{at}")?;
        }
        for at in &self.https {
            writeln!(f, "listening on https://{at}")?;
        }
        if let Some(at) = &self.ratelimit {
            writeln!(f, "rate limit service on {at}")?;
        }
        for (scheme, address) in [("redis", &self.api_redis), ("http", &self.api_http)] {
            match address {
                Some(SocketAddress::Tcp(at)) => writeln!(f, "decisions on {scheme}://{at}")?,
                Some(socket) => writeln!(f, "decisions on {scheme}+{socket}")?,
                None => {}
            }
        }
        if let Some(url) = &self.console {
            writeln!(f, "console on {url}")?;
        }
        if let Some(at) = &self.admin {
            writeln!(f, "metrics on http://{at}/metrics")?;
        }
        match (&self.first_call, &self.api_http, &self.api_redis) {
            (Some(call), Some(at), _) => writeln!(f, "try: {}", call.with_curl(at)),
            (Some(call), None, Some(at)) => writeln!(f, "try: {}", call.with_redis_cli(at)),
            _ => Ok(()),
        }
    }
}

/// A valid call of a file's first action. Names of actions and attributes need no quotes in a shell.
#[derive(Clone, Debug)]
pub(super) struct FirstCall {
    action: String,
    fields: Vec<(String, &'static str)>,
    has_token: bool,
}

impl FirstCall {
    /// Returns a call with an example for each field that the action's limits need.
    pub(super) fn new(requests: &Requests, has_token: bool) -> Option<Self> {
        const ADDRESS: (&str, &str) = ("address", "192.0.2.1");
        let action = requests.actions.first()?;
        let mut fields = BTreeMap::new();
        for limit in action.limits.iter().map(|&index| &requests.limits[index]) {
            fields.extend(limit.per.iter().filter_map(|per| match per {
                Per::Address => Some(ADDRESS),
                Per::Customer => Some(("customer", "example")),
                Per::User => Some(("user", "example")),
                Per::Attribute(name) => Some((name.as_str(), "example")),
                _ => None,
            }));
            if !limit.only.from.is_empty() || !limit.except.from.is_empty() {
                fields.extend([ADDRESS]);
            }
            if matches!(limit.allowance, Allowance::Concurrent { .. }) {
                fields.insert("hold", "10s");
            }
        }
        let fields = fields
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value));
        Some(Self {
            action: action.name.clone(),
            fields: fields.collect(),
            has_token,
        })
    }

    fn with_curl(&self, address: &SocketAddress) -> String {
        let token = if self.has_token {
            " --oauth2-bearer \"$TOKEN\""
        } else {
            ""
        };
        let server = match address {
            SocketAddress::Tcp(at) => format!("http://{}", reachable(*at)),
            SocketAddress::Unix(path) => {
                format!("--unix-socket '{}' http://localhost", path.display())
            }
        };
        let mut pairs = vec![format!(r#""action":"{}""#, self.action)];
        pairs.extend(
            self.fields
                .iter()
                .map(|(name, value)| format!(r#""{name}":"{value}""#)),
        );
        format!(
            "curl{token} --json '{{{}}}' {server}/v1/take",
            pairs.join(",")
        )
    }

    fn with_redis_cli(&self, address: &SocketAddress) -> String {
        let token = if self.has_token {
            "REDISCLI_AUTH=$TOKEN "
        } else {
            ""
        };
        let server = match address {
            SocketAddress::Tcp(at) => format!("-h {} -p {}", reachable(*at).ip(), at.port()),
            SocketAddress::Unix(path) => format!("-s '{}'", path.display()),
        };
        let mut words = vec![self.action.as_str()];
        words.extend(
            self.fields
                .iter()
                .flat_map(|(name, value)| [name.as_str(), value]),
        );
        format!("{token}redis-cli {server} WEIR.TAKE {}", words.join(" "))
    }
}

/// Returns the URL of the console on an admin port; `None` if no client could use it there.
pub(super) fn console_url(admin: &SocketAddress, has_token: bool) -> Option<String> {
    let SocketAddress::Tcp(address) = admin else {
        return None;
    };
    let address = reachable(*address);
    if !has_token && !address.ip().is_loopback() {
        tracing::info!(
            "the console on {address} needs `token_file` in [admin], since that is not a loopback address"
        );
        return None;
    }
    Some(format!("http://{address}{FIRST_PAGE}"))
}

/// Returns an address at which this host reaches a port.
fn reachable(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    address
}
