//! The download of a document from an issuer, with redirects and proxies. All calls block.

use std::{error::Error, io::Read, net::IpAddr, path::PathBuf, time::Instant};

use http::{Response, StatusCode, Uri, header::LOCATION};
use hyper_util::client::proxy::matcher::Matcher;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use serde_json::Value;
use ureq::{
    Agent, Body, Proxy,
    unversioned::{
        resolver::DefaultResolver,
        transport::{ConnectProxyConnector, Connector as _, TcpConnector},
    },
};

use super::tls::TlsConnector;
use crate::place::user_and_password;

/// Maximum size of a document. A larger one fails the fetch.
const MAX_DOCUMENT_BYTES: usize = 1 << 20;
/// Maximum number of redirects for one document. A further one fails the fetch.
const MAX_REDIRECTS: usize = 5;

/// The reason of a failed fetch, for the log.
pub(super) type FetchError = Box<dyn Error + Send + Sync>;

/// The settings of an entry's downloads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Downloader {
    pub(super) allows_plain_http: bool,
    pub(super) ca_file: Option<PathBuf>,
}

impl Downloader {
    /// Downloads a document of JSON. Returns it with the URL that served it.
    pub(super) fn download(
        &self,
        mut url: Uri,
        deadline: Instant,
    ) -> Result<(Value, Uri), FetchError> {
        for _ in 0..=MAX_REDIRECTS {
            let failed = |error: FetchError| format!("{url}: {error}");
            let mut response = self.get(&url, deadline).map_err(failed)?;
            match (response.status(), response.headers().get(LOCATION)) {
                (StatusCode::OK, _) => {
                    let document =
                        read_document(response.body_mut().as_reader()).map_err(failed)?;
                    return Ok((document, url));
                }
                (status, Some(location)) if status.is_redirection() => {
                    url = self.follow(&url, location.to_str()?)?;
                }
                (status, _) => {
                    return Err(format!("{url}: the answer is {status}; expected 200").into());
                }
            }
        }
        Err(format!("{url}: more than {MAX_REDIRECTS} redirects").into())
    }

    /// Returns the URL to which a response from `base` refers. No step may lead from TLS to plain HTTP, and
    /// plain HTTP stays on loopback unless the entry allows more.
    pub(super) fn follow(&self, base: &Uri, reference: &str) -> Result<Uri, FetchError> {
        let url: Uri = absolute(base, reference).parse()?;
        match (base.scheme_str(), url.scheme_str()) {
            (_, Some("https")) => Ok(url),
            (Some("http"), Some("http")) if self.allows_plain_http || is_loopback(&url) => Ok(url),
            _ => Err(format!("{base} refers to {url}; expected https://").into()),
        }
    }

    fn get(&self, url: &Uri, deadline: Instant) -> Result<Response<Body>, FetchError> {
        let time_left = deadline.checked_duration_since(Instant::now());
        let config = Agent::config_builder()
            .timeout_global(Some(time_left.ok_or("no time is left")?))
            .proxy(proxy_for(url)?)
            .max_redirects(0)
            .http_status_as_error(false)
            .accept("application/json, application/jwk-set+json")
            .accept_encoding("identity")
            .user_agent("weir-gate");
        let ca_file = self.ca_file.clone();
        let connector = ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default());
        let connector = connector.chain(TlsConnector { ca_file });
        let agent = Agent::with_parts(config.build(), connector, DefaultResolver::default());
        Ok(agent.get(url).call()?)
    }
}

/// Reads a document of JSON, also in the encodings that editors on Windows save.
pub(super) fn read_document(reader: impl Read) -> Result<Value, FetchError> {
    let mut bytes = Vec::new();
    reader
        .take(MAX_DOCUMENT_BYTES as u64 + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() > MAX_DOCUMENT_BYTES {
        return Err(format!("the document has more than {MAX_DOCUMENT_BYTES} bytes").into());
    }
    serde_json::from_str(&weir_language::decoded(bytes)?)
        .map_err(|error| format!("the document is not JSON: {error}").into())
}

/// Returns the proxy that the usual variables name. hyper-util reads them as curl does, whereas ureq would
/// use one proxy for both schemes, and miss the subdomains and prefixes in `NO_PROXY`.
fn proxy_for(url: &Uri) -> Result<Option<Proxy>, FetchError> {
    let Some(proxy) = Matcher::from_env()
        .intercept(url)
        .filter(|_| !is_loopback(url))
    else {
        return Ok(None);
    };
    let address = proxy.uri().to_string();
    let Some((scheme @ ("http" | "https"), server)) = address.split_once("://") else {
        return Err(format!("{address} is not an HTTP proxy; add the issuer to NO_PROXY").into());
    };
    let login = proxy
        .basic_auth()
        .and_then(|value| user_and_password(value.as_bytes()));
    let login = login.map_or_else(String::new, |parts| {
        let [user, password] = parts
            .each_ref()
            .map(|part| percent_encode(part, NON_ALPHANUMERIC));
        format!("{user}:{password}@")
    });
    Ok(Some(Proxy::new(&format!("{scheme}://{login}{server}"))?))
}

/// Completes a reference that may be relative. The server resolves its dot segments.
fn absolute(base: &Uri, reference: &str) -> String {
    let scheme = base.scheme_str().unwrap_or_default();
    let server = base.authority().map_or("", |server| server.as_str());
    let first_segment = reference.split(['/', '?', '#']).next().unwrap_or_default();
    let kept_path = match reference.as_bytes() {
        _ if first_segment.contains(':') => return reference.to_owned(),
        [b'/', b'/', ..] => return format!("{scheme}:{reference}"),
        [b'/', ..] => "",
        [b'?', ..] => base.path(),
        _ => base.path().trim_end_matches(|letter| letter != '/'),
    };
    format!("{scheme}://{server}{kept_path}{reference}")
}

fn is_loopback(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    host.trim_end_matches('.').eq_ignore_ascii_case("localhost")
        || host
            .parse()
            .is_ok_and(|address: IpAddr| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn follow(base: &str, reference: &str, allows_plain_http: bool) -> Option<String> {
        let downloader = Downloader {
            allows_plain_http,
            ca_file: None,
        };
        let url = downloader.follow(&base.parse().unwrap(), reference);
        url.ok().map(|url| url.to_string())
    }

    #[test]
    fn references_are_completed() {
        for (reference, expected) in [
            ("https://b.test/k", "https://b.test/k"),
            ("//b.test/k", "https://b.test/k"),
            ("/k?u=http://c", "https://a.test:1/k?u=http://c"),
            ("k", "https://a.test:1/x/k"),
            ("?k", "https://a.test:1/x/y?k"),
        ] {
            assert_eq!(
                follow("https://a.test:1/x/y?z", reference, false).unwrap(),
                expected
            );
        }
    }

    #[test]
    fn plain_http_stays_on_loopback_unless_it_is_allowed() {
        for (reference, is_local) in [
            ("http://[::1]:2/k", true),
            ("http://192.0.2.1/k", false),
            ("//localhost.example.net/k", false),
            ("http://127.0.0.1@example.net/k", false),
        ] {
            assert_eq!(
                follow("http://127.0.0.1", reference, false).is_some(),
                is_local,
                "{reference}"
            );
            assert!(follow("http://127.0.0.1", reference, true).is_some());
        }
    }

    #[test]
    fn no_reference_leads_away_from_tls() {
        let pieces = [
            "http://",
            "HTTP://",
            "file:",
            "/",
            "127.0.0.1",
            "a",
            "@",
            ":",
            "?",
            "#",
            " ",
            "\\",
        ];
        for seed in 0..5_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let reference: String = (0..random.usize(..6))
                .filter_map(|_| random.choice(pieces))
                .collect();
            let url = follow("https://a.test/x", &reference, true);
            assert!(
                url.is_none_or(|url| url.starts_with("https://")),
                "seed {seed}"
            );
        }
    }
}
